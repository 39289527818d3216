//! An autoscaling fleet: three voters, and ephemeral workers that are killed and replaced under a new name at the
//! same address.

use std::collections::{BTreeSet, VecDeque};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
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
const WORKERS: u32 = 30;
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

pub(super) fn soak(time: Duration) -> Result<Record> {
    let mut fleet = Fleet::start()?;
    let (mut record, start) = (Record::default(), Instant::now());
    for number in (WORKERS..).take_while(|_| start.elapsed() < time) {
        let next = Instant::now() + PACE;
        fleet.replace_worker(number)?;
        for agent in fleet.voters.iter().chain(fleet.workers.front()) {
            fleet.check_dns(agent)?;
        }
        if number % 8 == 0 {
            for voter in &fleet.voters {
                record.measure(voter, &fleet.folder.path().join(voter.name()), start.elapsed())?;
            }
        }
        thread::sleep(next.saturating_duration_since(Instant::now()));
        interrupt::ensure_not_interrupted()?;
    }
    fleet.check_that_no_cleanup_is_needed()?;
    fleet.voters.iter().chain(&fleet.workers).try_for_each(ensure_no_panic)?;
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
        fleet.fill_tables()?;
        for number in 0..WORKERS {
            let options = fleet.worker_options(number)?;
            fleet.workers.push_back(MingleAgent::start(&fleet.context, &options)?);
        }
        fleet.voters[0].call("POST", "/v1/council", &json!({ "voters": VOTERS }))?;
        for agent in fleet.voters.iter().chain(&fleet.workers) {
            wait_until(&format!("{} to resolve all workers", agent.name()), PATIENCE, || {
                let found = resolve_workers(agent)?.len();
                let is_complete = found == fleet.workers.len();
                Ok(if is_complete {
                    Attempt::Done(())
                } else {
                    Attempt::NotYet(format!("{found} found"))
                })
            })?;
        }
        Ok(fleet)
    }

    /// Lets more members expire than the voters remember, which would take over half an hour at the
    /// usual pace. Any later growth is a leak.
    fn fill_tables(&self) -> Result<()> {
        const BATCHES: usize = 22;
        const VISITORS: usize = 50;
        let bind = Some(loopback_v4()?);
        for batch in 0..BATCHES {
            for number in 0..VISITORS {
                let mut options = self.options(&format!("visitor-{batch}-{number}"))?;
                options.extra.push("--ephemeral=1s".to_owned());
                MingleAgent::start(&self.context, &MingleOptions { bind, ..options })?.kill()?;
            }
            wait_until("killed visitors to be noticed", PATIENCE, || {
                let alive =
                    self.voters[0].text("/v1/members?state=alive")?.matches("visitor-").count();
                Ok(if alive == 0 {
                    Attempt::Done(())
                } else {
                    Attempt::NotYet(format!("{alive} alive"))
                })
            })?;
        }
        Ok(())
    }

    fn options(&self, name: &str) -> Result<MingleOptions> {
        let files = self.folder.path().join(name);
        let (keyring, http) = (files.join("keys.json"), loopback_v4()?);
        fs::create_dir(&files)?;
        Key::write_keyring(&keyring, &[Key::of_32_bytes(1)])?;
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

    fn worker_options(&self, number: u32) -> Result<MingleOptions> {
        let mut options = self.options(&format!("worker-{number}"))?;
        let instance = Ipv4Addr::from_bits(FIRST_INSTANCE.to_bits() + number);
        options.extra.push(format!("--service=worker:80,address={instance},check=none"));
        options.extra.push(format!("--ephemeral={}s", GRACE.as_secs()));
        Ok(options)
    }

    fn replace_worker(&mut self, number: u32) -> Result<()> {
        let old = self.workers.pop_front().context("the fleet has no workers")?;
        old.process().ensure_running()?;
        old.kill()?;
        self.deaths.push(Instant::now());
        ensure_no_panic(&old)?;
        let options = MingleOptions { bind: Some(old.addr()), ..self.worker_options(number)? };
        self.workers.push_back(MingleAgent::start(&self.context, &options)?);
        Ok(())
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
