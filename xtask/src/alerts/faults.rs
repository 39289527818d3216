//! The faults that the test induces, one per cluster, and the alerts that must fire.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::agent::loopback::{Agent, Place, Stutter};
use crate::shell::output;

/// A cluster and its fault.
pub(super) struct Case {
    pub(super) cluster: &'static str,
    /// The number of agents at the start.
    agents: u8,
    /// The number of agents that the fault adds.
    late: u8,
    flags: &'static [&'static str],
    fault: fn(&mut Ground) -> Result<()>,
    /// The alerts that must fire.
    pub(super) fires: &'static [&'static str],
    /// Parts of summaries, each of which exactly one firing alert must have.
    pub(super) says: &'static [&'static str],
}

/// The cluster without a fault, in which no alert may fire.
pub(super) const HEALTHY: &str = "healthy";

pub(super) const CASES: [Case; 22] = [
    Case {
        cluster: HEALTHY,
        agents: 3,
        late: 0,
        flags: &["--encrypt", KEY],
        fault: |_| Ok(()),
        fires: &[],
        says: &[],
    },
    Case { agents: 4, fault: split, ..one("split", &["MingleSplitBrain", "MingleMemberMissing"]) },
    Case { agents: 3, fault: small_packets, ..one("small_packets", &["MingleViewsDiffer"]) },
    Case { agents: 3, fault: streams_only, ..one("streams_only", &["MingleLinksDegraded"]) },
    Case { agents: 3, fault: lossy, ..one("lossy", &["MingleDoubtsItself"]) },
    Case { agents: 3, fault: flapping, ..one("flapping", &["MingleFlapping"]) },
    Case { agents: 6, fault: half_connected, ..one("half_connected", &["MingleResting"]) },
    Case { agents: 2, fault: paused, ..one("paused", &["MinglePaused"]) },
    Case { agents: 2, fault: starved, ..one("starved", &["MingleLoopLate", "MingleAccused"]) },
    Case {
        late: 1,
        flags: &["--encrypt", KEY],
        fault: other_key,
        ..one("other_key", &["MingleRefusing", "MingleAlone", "MingleSeedMissing"])
    },
    Case { agents: 2, fault: walled, ..one("walled", &["MingleDropping"]) },
    Case {
        fault: no_folder,
        ..one("no_folder", &["MingleStateFileFailing", "MingleReplicaFileFailing", "MingleProblem"])
    },
    Case { agents: 0, late: 1, fault: open, ..one("open", &["MingleInsecure"]) },
    Case { agents: 2, late: 1, fault: namesake, ..one("namesake", &["MingleNameConflict"]) },
    Case {
        agents: 3,
        fault: no_majority,
        ..one("no_majority", &["MingleCouncilWithoutMajority", "MingleVoterMissing"])
    },
    Case { fault: damaged_voter, ..one("damaged_voter", &["MingleVoterFailing"]) },
    Case { fault: failed_job, ..one("failed_job", &["MingleJobFailing", "MingleJobOverdue"]) },
    Case {
        flags: &["--store-size", "260"],
        fault: full_store,
        ..one("full_store", &["MingleStoreNearlyFull"])
    },
    Case {
        agents: 3,
        fault: dead_service,
        says: &["web has no healthy", "db has no healthy", "web is failing", "db is failing"],
        ..one("dead_service", &["MingleServiceCritical", "MingleServiceDown"])
    },
    Case {
        agents: 4,
        flags: &["--service=web:7374,check=none"],
        fault: split_unevenly,
        ..one("cut_off", &["MingleServicesCutOff"])
    },
    Case {
        agents: 4,
        fault: dead_members,
        says: &["-3 is down", "-4 is down"],
        ..one("dead_members", &["MingleMemberMissing"])
    },
    Case { late: 1, fault: small_store, ..one("small_store", &["MingleReplicaBehind"]) },
];

const fn one(cluster: &'static str, fires: &'static [&'static str]) -> Case {
    Case { cluster, agents: 1, late: 0, flags: &[], fault: |_| Ok(()), fires, says: &[] }
}

/// Keys that only this test uses.
const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const OTHER_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";

/// A running cluster.
pub(super) struct Ground {
    program: PathBuf,
    folder: PathBuf,
    number: u8,
    pub(super) agents: Vec<Agent>,
    stutters: Vec<Stutter>,
}

impl Case {
    /// Returns the locations of all agents, including those that the fault adds.
    pub(super) fn places(&self, number: u8) -> Vec<Place> {
        (1..=self.agents + self.late).map(|agent| Place { cluster: number, agent }).collect()
    }

    /// Starts the initial agents. All others join the first one.
    pub(super) fn start(&self, program: &Path, folder: &Path, number: u8) -> Result<Ground> {
        let (program, folder) = (program.to_owned(), folder.to_owned());
        let (agents, stutters) = (Vec::new(), Vec::new());
        let mut ground = Ground { program, folder, number, agents, stutters };
        for agent in 1..=self.agents {
            let first = ground.place(1).gossip().to_string();
            let join: &[&str] = if agent == 1 { &[] } else { &["--join", &first] };
            ground.add(agent, &[self.flags, join].concat())?;
        }
        Ok(ground)
    }

    pub(super) fn induce(&self, ground: &mut Ground) -> Result<()> {
        (self.fault)(ground)
    }
}

impl Ground {
    fn place(&self, agent: u8) -> Place {
        Place { cluster: self.number, agent }
    }

    fn ip(&self, agent: u8) -> String {
        self.place(agent).ip().to_string()
    }

    fn state(&self, agent: u8) -> PathBuf {
        self.folder.join(format!("state-{}-{agent}", self.number))
    }

    fn add(&mut self, agent: u8, flags: &[&str]) -> Result<()> {
        let state = self.state(agent).display().to_string();
        let flags = [&["--state", &state], flags].concat();
        let started = Agent::start(&self.program, &self.folder, self.place(agent), &flags)?;
        self.agents.push(started);
        Ok(())
    }

    /// Sets a tag of an agent.
    fn tag(&self, agent: u8, tag: &str) -> Result<()> {
        self.ask(agent, &["tags", "--set", tag])
    }

    /// Runs a command against an agent.
    fn ask(&self, agent: u8, words: &[&str]) -> Result<()> {
        let http = self.place(agent).http().to_string();
        let mut command = Command::new(&self.program);
        output(command.args(words).env("MINGLE_HTTP", http)).map(drop)
    }

    /// Silently drops incoming packets that match a rule, as a network would.
    fn lose(&self, what: &str) -> Result<()> {
        filter(&format!("add rule inet mingle in {what} drop"))
    }

    /// Drops all streams of the cluster. They cannot be dropped between certain agents only,
    /// because the system chooses their source addresses.
    fn lose_streams(&self) -> Result<()> {
        self.lose(&format!("ip daddr 127.7.{}.0/24 tcp dport 7946", self.number))
    }

    fn stutter(&mut self, still: Duration, run: Duration) {
        if let Some(agent) = self.agents.pop() {
            self.stutters.push(Stutter::start(agent, still, run));
        }
    }
}

/// Creates the firewall table and the chains that the faults use.
pub(super) fn prepare() -> Result<()> {
    filter("add table inet mingle")?;
    filter("add chain inet mingle in { type filter hook input priority 0 ; }")?;
    filter("add chain inet mingle out { type filter hook output priority 0 ; }")
}

fn filter(rule: &str) -> Result<()> {
    output(Command::new("nft").arg(rule)).map(drop)
}

/// Splits a cluster of four into two halves that cannot reach each other.
fn split(ground: &mut Ground) -> Result<()> {
    let half = |a, b| format!("{{ {}, {} }}", ground.ip(a), ground.ip(b));
    for (from, to) in [(half(1, 2), half(3, 4)), (half(3, 4), half(1, 2))] {
        ground.lose(&format!("ip saddr {from} ip daddr {to} udp dport 7946"))?;
    }
    ground.lose_streams()
}

/// Cuts the first agent off from the others.
fn split_unevenly(ground: &mut Ground) -> Result<()> {
    for side in ["saddr", "daddr"] {
        ground.lose(&format!("ip {side} {} udp dport 7946", ground.ip(1)))?;
    }
    ground.lose_streams()
}

/// Offers two services on a port where nothing listens.
fn dead_service(ground: &mut Ground) -> Result<()> {
    ground.ask(1, &["services", "add", "web:1"])?;
    ground.ask(2, &["services", "add", "db:1"])
}

/// Kills two of four agents.
fn dead_members(ground: &mut Ground) -> Result<()> {
    ground.agents.truncate(2);
    Ok(())
}

/// Drops large packets. Pings get through, but the message about a new long tag does not.
fn small_packets(ground: &mut Ground) -> Result<()> {
    ground.lose(&format!("ip daddr 127.7.{}.0/24 udp length > 300", ground.number))?;
    ground.lose_streams()?;
    ground.tag(1, &format!("long={}", "x".repeat(400)))
}

/// Drops all UDP packets to and from one agent. TCP still works.
fn streams_only(ground: &mut Ground) -> Result<()> {
    for side in ["saddr", "daddr"] {
        ground.lose(&format!("ip {side} {} udp dport 7946", ground.ip(3)))?;
    }
    Ok(())
}

/// Drops two thirds of the packets to one agent.
fn lossy(ground: &mut Ground) -> Result<()> {
    let to = ground.ip(1);
    ground.lose(&format!("ip daddr {to} udp dport 7946 numgen random mod 3 < 2"))?;
    ground.lose_streams()
}

/// One agent loses most of what it sends, while the others are well. Scrapes must still pass.
fn half_connected(ground: &mut Ground) -> Result<()> {
    ground.lose(&format!("ip saddr {} th sport != 7374 numgen random mod 10 < 8", ground.ip(6)))
}

/// Repeatedly pauses an agent until it is suspected, and lets it run until it has
/// refuted the suspicion.
fn flapping(ground: &mut Ground) -> Result<()> {
    ground.stutter(Duration::from_secs(5), Duration::from_secs(3));
    Ok(())
}

/// A pause that covers a whole probe interval, even if it begins just after a probe.
const A_WHOLE_PROBE: Duration = Duration::from_millis(2200);

/// Repeatedly pauses an agent for longer than a probe interval, and lets it run
/// until it has been scraped.
fn paused(ground: &mut Ground) -> Result<()> {
    ground.stutter(A_WHOLE_PROBE, Duration::from_millis(1800));
    Ok(())
}

/// Gives an agent too little CPU time to meet its deadlines.
fn starved(ground: &mut Ground) -> Result<()> {
    ground.stutter(A_WHOLE_PROBE, Duration::from_millis(1000));
    Ok(())
}

/// Starts an agent with another key, which tries to join.
fn other_key(ground: &mut Ground) -> Result<()> {
    let seed = ground.place(1).gossip().to_string();
    ground.add(2, &["--encrypt", OTHER_KEY, "--retry-join", &seed])
}

/// Blocks the outgoing packets of an agent, like a firewall on its own machine.
fn walled(ground: &mut Ground) -> Result<()> {
    filter(&format!("add rule inet mingle out ip saddr {} udp sport 7946 drop", ground.ip(1)))
}

/// Removes the folder of the state file, and changes a tag so that the agent has to write the file.
fn no_folder(ground: &mut Ground) -> Result<()> {
    fs::remove_dir_all(ground.state(1))?;
    anyhow::ensure!(
        ground.ask(1, &["kv", "put", "a", "1"]).is_err(),
        "a write was confirmed without a disk"
    );
    ground.tag(1, "role=web")
}

/// Starts an agent that listens on all interfaces without a key.
fn open(ground: &mut Ground) -> Result<()> {
    let ip = ground.ip(1);
    ground.add(1, &["--bind", "0.0.0.0:17946", "--advertise", &ip])
}

/// Starts an agent with the name of a live member.
fn namesake(ground: &mut Ground) -> Result<()> {
    let (name, seed) = (format!("{}-1", ground.number), ground.place(2).gossip().to_string());
    ground.add(3, &["--name", &name, "--retry-join", &seed])
}

/// Founds a council, and kills two of its three voters.
fn no_majority(ground: &mut Ground) -> Result<()> {
    let voters = [1, 2, 3].map(|agent| ground.place(agent).name()).join(",");
    ground.ask(1, &["council", "init", &voters])?;
    ground.agents.truncate(1);
    Ok(())
}

/// Founds a council, and starts its voter again with a damaged file.
fn damaged_voter(ground: &mut Ground) -> Result<()> {
    ground.ask(1, &["council", "init", &ground.place(1).name()])?;
    ground.agents.clear();
    fs::write(ground.state(1).join("council.redb"), "damaged")?;
    ground.add(1, &[])
}

/// Runs a job that fails, and never calls it again.
fn failed_job(ground: &mut Ground) -> Result<()> {
    ground.ask(1, &["council", "init", &ground.place(1).name()])?;
    let run = ground.ask(1, &["lock", "backup", "--once-per", "1s", "--", "false"]);
    anyhow::ensure!(run.is_err(), "a job that failed exits with 0");
    Ok(())
}

/// Writes one entry into a store that has just enough room for it.
fn full_store(ground: &mut Ground) -> Result<()> {
    ground.ask(1, &["kv", "put", "a", "1"])
}

/// Adds an agent whose store is far too small for the entries of the first one.
fn small_store(ground: &mut Ground) -> Result<()> {
    let value = "v".repeat(100_000);
    (0..170).try_for_each(|key| ground.ask(1, &["kv", "put", &key.to_string(), &value]))?;
    let first = ground.place(1).gossip().to_string();
    ground.add(2, &["--store-size", "1MiB", "--join", &first])
}
