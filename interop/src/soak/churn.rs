//! An autoscaling fleet: three voters, and ephemeral workers that are killed and replaced under a new name at the
//! same address.
//!
//! Connections to the workers make the voters' costs vary by more than a small leak. Each lap therefore
//! scales the fleet down to the voters before it measures them.

use std::collections::{BTreeSet, VecDeque};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::record::Record;
use super::services;
use super::stage::{PATIENCE, ensure_no_panic};
use crate::context::Context;
use crate::interrupt;
use crate::peers::{Key, MingleAgent, MingleOptions, Peers, Profile, loopback_v4};
use crate::poll::{Attempt, wait_until};
use crate::view::View as _;

const VOTERS: [&str; 3] = ["a", "b", "c"];
const WORKERS: usize = 30;
const REPLACEMENTS: usize = 45;
/// The members of a lap that are killed immediately. The voters remember 1,024 of them, and compact their
/// queue of tombstones at twice that number. Any growth after the first lap is a leak.
const VISITORS: usize = 2100;
/// The time between two replacements of a worker.
const PACE: Duration = Duration::from_secs(2);
const GRACE: Duration = Duration::from_secs(30);
/// The time after which DNS must no longer return the instance of a killed worker.
const STALE: Duration = Duration::from_secs(15);
/// The instance of worker N has this address plus N. Nothing connects to it.
const FIRST_INSTANCE: Ipv4Addr = Ipv4Addr::new(127, 100, 0, 0);

struct Fleet {
    voters: Vec<MingleAgent>,
    /// The running workers, oldest first.
    workers: VecDeque<MingleAgent>,
    /// The time at which each earlier worker was killed, by its number.
    deaths: Vec<Instant>,
    context: Context,
    folder: TempDir,
}

pub(super) fn soak() -> Result<Record> {
    let (start, mut fleet, mut record) = (Instant::now(), Fleet::start()?, Record::default());
    for lap in 1..=2 {
        println!("churn     lap {lap} of 2 begins after {} s", start.elapsed().as_secs());
        fleet.scale_up()?;
        for _ in 0..REPLACEMENTS {
            let next = Instant::now() + PACE;
            let address = fleet.kill_worker()?;
            fleet.start_worker(address)?;
            for agent in fleet.voters.iter().chain(fleet.workers.front()) {
                fleet.check_dns(agent)?;
            }
            thread::sleep(next.saturating_duration_since(Instant::now()));
        }
        fleet.check_that_no_cleanup_is_needed()?;
        (0..WORKERS).try_for_each(|_| fleet.kill_worker().map(drop))?;
        fleet.receive_visitors(lap)?;
        fleet.measure_voters(&mut record)?;
        record.end_lap(WORKERS + REPLACEMENTS + VISITORS);
    }
    fleet.voters.iter().try_for_each(ensure_no_panic)?;
    Ok(record)
}

impl Fleet {
    fn start() -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("mingle-soak-").tempdir()?;
        let context = Context::new(Peers::from_env(), folder.path().to_owned());
        let (voters, workers, deaths) = Default::default();
        let mut fleet = Self { voters, workers, deaths, context, folder };
        for name in VOTERS {
            let mut options = fleet.options(name)?;
            let state = fleet.folder.path().join(name).join("state");
            options.extra.push(format!("--state={}", state.display()));
            fleet.voters.push(MingleAgent::start(&fleet.context, &options)?);
        }
        fleet.voters[0].call("POST", "/v1/council", &json!({ "voters": VOTERS }))?;
        Ok(fleet)
    }

    fn scale_up(&mut self) -> Result<()> {
        (0..WORKERS).try_for_each(|_| self.start_worker(loopback_v4()?))?;
        for agent in self.voters.iter().chain(&self.workers) {
            wait_until(&format!("{} to resolve all workers", agent.name()), PATIENCE, || {
                let found = resolve_workers(agent)?.len();
                let is_complete = found == WORKERS;
                Ok(if is_complete {
                    Attempt::Done(())
                } else {
                    Attempt::NotYet(format!("{found} found"))
                })
            })?;
        }
        Ok(())
    }

    fn receive_visitors(&self, lap: usize) -> Result<()> {
        /// Limits the member list, whose capacity would otherwise depend on the speed of the machine.
        const MAX_LISTED: usize = 50;
        let options = self.options(&format!("visitors-{lap}"))?;
        let mut options = MingleOptions { bind: Some(loopback_v4()?), ..options };
        options.extra.extend(["--ephemeral=1s", "--service=visitor:80,check=none"].map(Into::into));
        for number in 0..VISITORS {
            if number % 10 == 0 {
                wait_for_expiry(&self.voters[0], MAX_LISTED)?;
            }
            options.name = format!("visitor-{lap}-{number:04}");
            MingleAgent::start(&self.context, &options)?.kill()?;
        }
        Ok(())
    }

    fn measure_voters(&self, record: &mut Record) -> Result<()> {
        /// Longer than unused connections and threads last.
        const SECONDS: usize = 45;
        self.voters.iter().try_for_each(|voter| wait_for_expiry(voter, VOTERS.len()))?;
        for _ in 0..SECONDS {
            interrupt::ensure_not_interrupted()?;
            thread::sleep(Duration::from_secs(1));
            for voter in &self.voters {
                record.measure(voter, &self.folder.path().join(voter.name()))?;
            }
        }
        Ok(())
    }

    fn options(&self, name: &str) -> Result<MingleOptions> {
        let keyring_of = |name| self.folder.path().join(name).join("keys.json");
        let (keyring, http) = (keyring_of(name), loopback_v4()?);
        fs::create_dir(self.folder.path().join(name))?;
        match self.voters.first() {
            Some(voter) => drop(fs::copy(keyring_of(voter.name()), &keyring)?),
            None => Key::write_keyring(&keyring, &[Key::of_32_bytes(1)])?,
        }
        Ok(MingleOptions {
            http: Some(http),
            profile: Profile::Lan,
            join: self.voters.first().map(MingleAgent::addr).into_iter().collect(),
            extra: vec![
                format!("--keyring-file={}", keyring.display()),
                format!("--dns={}", services::dns(http)),
            ],
            ..MingleOptions::named(name)
        })
    }

    fn start_worker(&mut self, address: SocketAddr) -> Result<()> {
        let number = u32::try_from(self.deaths.len() + self.workers.len())?;
        let mut options = self.options(&format!("worker-{number}"))?;
        options.bind = Some(address);
        let instance = Ipv4Addr::from_bits(FIRST_INSTANCE.to_bits() + number);
        options.extra.push(format!("--service=worker:80,address={instance},check=none"));
        options.extra.push(format!("--ephemeral={}s", GRACE.as_secs()));
        self.workers.push_back(MingleAgent::start(&self.context, &options)?);
        Ok(())
    }

    /// Kills the oldest worker, and returns its address.
    fn kill_worker(&mut self) -> Result<SocketAddr> {
        let old = self.workers.pop_front().context("the fleet has no workers")?;
        old.process().ensure_running()?;
        old.kill()?;
        self.deaths.push(Instant::now());
        ensure_no_panic(&old)?;
        Ok(old.addr())
    }

    fn check_dns(&self, agent: &MingleAgent) -> Result<()> {
        let (asked, numbers) = (Instant::now(), resolve_workers(agent)?);
        let name = agent.name();
        ensure!(2 * numbers.len() > self.workers.len(), "{name} resolves only {numbers:?}");
        for number in numbers {
            let dead_for = self.deaths.get(number).map(|death| asked.duration_since(*death));
            let dead_for = dead_for.unwrap_or_default();
            ensure!(
                dead_for < STALE,
                "{name} resolves worker-{number} {dead_for:?} after its death"
            );
        }
        Ok(())
    }

    fn check_that_no_cleanup_is_needed(&self) -> Result<()> {
        let voter = &self.voters[0];
        wait_until("the doctor to find nothing", STALE + GRACE, || {
            let view: Value =
                serde_json::from_str(&voter.call("POST", "/v1/doctor", &json!({}))?)?;
            let is_clean = view["findings"] == json!([]) && view["unexamined"] == json!([]);
            Ok(if is_clean { Attempt::Done(()) } else { Attempt::NotYet(view.to_string()) })
        })?;
        let steps = voter.call("POST", "/v1/cluster/keys/rotate", &json!({}))?;
        ensure!(steps.contains(r#""step":"done""#), "the key rotation has stopped: {steps}");
        Ok(())
    }
}

/// Waits until a voter lists at most this many members.
fn wait_for_expiry(voter: &MingleAgent, most: usize) -> Result<()> {
    wait_until("killed members to expire", PATIENCE, || {
        let listed = voter.members()?.len();
        Ok(if listed <= most {
            Attempt::Done(())
        } else {
            Attempt::NotYet(format!("{listed} members"))
        })
    })
}

/// Returns the numbers of the workers in an agent's DNS response. TCP has room for all of them.
fn resolve_workers(agent: &MingleAgent) -> Result<BTreeSet<usize>> {
    let query = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x06worker\x07service\x06mingle\0\0\x01\0\x01";
    let mut stream = TcpStream::connect(services::dns(agent.http()))?;
    stream.set_read_timeout(Some(STALE))?;
    stream.write_all(&[&u16::try_from(query.len())?.to_be_bytes()[..], query].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut response = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut response)?;
    // An A record ends with the length of its address, and the address.
    let [first, second, ..] = FIRST_INSTANCE.octets();
    let records = response.windows(6).filter(|bytes| bytes[..4] == [0, 4, first, second]);
    Ok(records.map(|bytes| u16::from_be_bytes([bytes[4], bytes[5]]).into()).collect())
}
