//! Three voters with services and jobs go from a released version to this version, and back.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::timeouts;
use super::upgrade::{stop, wait_for_each};
use crate::context::Context;
use crate::peers::{
    Key, MingleAgent, MingleOptions, Profile, Release, loopback_v4, mingle_program, run_to_end,
};
use crate::view::{Expectation, View, wait_until_views_agree};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The agents that run this version in each round. The last one has only what they have stored.
const ROUNDS: [&str; 7] = ["", "a", "ab", "abc", "bc", "abc", ""];

pub(super) fn live(context: &Context, release: Release) -> Result<()> {
    let mut cluster = context.step("start", || Cluster::start(context, release))?;
    for (round, upgraded) in ROUNDS.into_iter().enumerate() {
        context.step(&format!("restarts for [{upgraded}]"), || cluster.change(round))?;
        let step = |what: &str, run: &dyn Fn() -> Result<()>| {
            context.step(&format!("{what} with [{upgraded}] upgraded"), run)
        };
        step("services", &|| cluster.share_services(round))?;
        step("entries", &|| cluster.share_entries(round))?;
        step("jobs", &|| cluster.run_jobs(round))?;
        step("a snapshot", &|| cluster.fill_log(round))?;
        step("rotations", &|| cluster.rotate())?;
        if round + 2 == ROUNDS.len() && release == Release::V0_5 {
            step("a revocation by prefix", &|| cluster.revoke_and_wait())?;
        }
    }
    Ok(())
}

struct Cluster<'c> {
    context: &'c Context,
    release: Release,
    agents: Vec<MingleAgent>,
    options: Vec<MingleOptions>,
    consul: Vec<SocketAddr>,
}

impl<'c> Cluster<'c> {
    fn start(context: &'c Context, release: Release) -> Result<Self> {
        let mut cluster =
            Self { context, release, agents: Vec::new(), options: Vec::new(), consul: Vec::new() };
        for name in NAMES {
            let (keyring, consul) = (cluster.file(name, "keys"), loopback_v4()?);
            Key::write_keyring(&keyring, &[Key::of_32_bytes(1)])?;
            let options = MingleOptions {
                program: Some(cluster.program(name, 0)?),
                bind: Some(loopback_v4()?),
                profile: Profile::Lan,
                extra: vec![
                    format!("--state={}", cluster.file(name, "state").display()),
                    format!("--keyring-file={}", keyring.display()),
                    format!("--consul-api={consul}"),
                    "--leave-on-terminate=false".to_owned(),
                ],
                ..MingleOptions::named(name)
            };
            let agent = MingleAgent::start(context, &options)?;
            cluster.agents.iter().try_for_each(|other| agent.join(other.addr()))?;
            cluster.agents.push(agent);
            cluster.options.push(options);
            cluster.consul.push(consul);
        }
        cluster.agents[2].call("POST", "/v1/council", &json!({ "voters": NAMES }))?;
        Ok(cluster)
    }

    fn file(&self, name: &str, kind: &str) -> PathBuf {
        self.context.log_dir().join(name).with_extension(kind)
    }

    fn program(&self, name: &str, round: usize) -> Result<PathBuf> {
        if ROUNDS[round].contains(name) {
            mingle_program()
        } else {
            Ok(self.context.peers().released_agent(self.release))
        }
    }

    /// Stops all agents whose version changes, and then starts them. They have no seeds but their state.
    fn change(&mut self, round: usize) -> Result<()> {
        let mut stopped = Vec::new();
        for (index, name) in NAMES.into_iter().enumerate() {
            let program = Some(self.program(name, round)?);
            if self.options[index].program != program {
                self.options[index].program = program;
                stop(&self.agents[index], &round.to_string())?;
                stopped.push(index);
            }
        }
        for index in stopped {
            self.agents[index] = MingleAgent::start(self.context, &self.options[index])?;
        }
        let views: Vec<_> = self.agents.iter().map(|agent| -> &dyn View { agent }).collect();
        wait_until_views_agree(&views, &Expectation::alive(NAMES), timeouts::JOIN)?;
        wait_for_each(&self.agents, "the council", |agent| {
            let status: Value = serde_json::from_str(&agent.text("/v1/council")?)?;
            let voting = agent.text("/metrics")?.contains("\nmingle_council_voting 1");
            ensure!(voting && status["leader"].is_string(), "it has {status}");
            Ok(())
        })
    }

    /// Each agent registers an instance with capitals. All must list those of all rounds as healthy, and none
    /// may take an instance with a host name for one with an IP address.
    fn share_services(&self, round: usize) -> Result<()> {
        for (name, consul) in NAMES.iter().zip(&self.consul) {
            if self.release == Release::V0_3 && ROUNDS[round].contains(name) {
                let service = json!({ "Name": "Shop", "ID": "named", "Address": "shop.invalid" });
                ureq::put(format!("http://{consul}/v1/agent/service/register"))
                    .send(service.to_string())?;
            }
            let check =
                json!({ "HTTP": format!("http://{consul}/v1/status/leader"), "Interval": "1s" });
            let service = json!({ "Name": "Shop", "ID": format!("shop-{round}"), "Port": 80, "Check": check });
            ureq::put(format!("http://{consul}/v1/agent/service/register"))
                .send(service.to_string())?;
        }
        self.wait_for_items("/v1/services/shop?healthy=true", round)
    }

    fn share_entries(&self, round: usize) -> Result<()> {
        for agent in &self.agents {
            agent.call(
                "PUT",
                &format!("/v1/kv/default/{round}/{}?held_by=3", agent.name()),
                &json!(1),
            )?;
        }
        self.wait_for_items("/v1/kv/default", round)
    }

    /// Waits until each agent lists one item for each agent and round.
    fn wait_for_items(&self, path: &str, round: usize) -> Result<()> {
        wait_for_each(&self.agents, path, |agent| {
            let items: Vec<Value> = serde_json::from_str(&agent.text(path)?)?;
            ensure!(items.len() == (round + 1) * NAMES.len(), "it has {items:?}");
            Ok(())
        })
    }

    /// Each agent calls the jobs of all rounds with its own program. Only the new one may run, once.
    fn run_jobs(&self, round: usize) -> Result<()> {
        let call = |agent: &MingleAgent, job: usize, period: &str| {
            let mut lock = Command::new(self.program(agent.name(), round)?);
            lock.args([
                "lock",
                &format!("job-{job}"),
                "--once-per",
                period,
                "--",
                "echo",
                &job.to_string(),
            ]);
            run_to_end(lock.env("MINGLE_HTTP", agent.http().to_string()), timeouts::JOIN)
        };
        let mut runs = String::new();
        for agent in self.agents.iter().cycle().skip(round).take(NAMES.len()) {
            for job in 0..=round {
                runs += &call(agent, job, "366d")?;
            }
            let lacks_calendar = self.release == Release::V0_3 && ROUNDS[round].len() < NAMES.len();
            if lacks_calendar && ROUNDS[round].contains(agent.name()) {
                let answer = call(agent, round, "day").map_err(|error| format!("{error:#}"));
                ensure!(
                    answer.as_ref().is_err_and(|why| why.contains("0.4")),
                    "the calendar gets {answer:?}"
                );
            }
        }
        ensure!(runs.trim() == round.to_string(), "these jobs ran: {runs:?}");
        Ok(())
    }

    /// Writes so many entries that the jobs remain only in the snapshots of the voters.
    fn fill_log(&self, round: usize) -> Result<()> {
        (0..650).try_for_each(|number| {
            let path = format!("/v1/council/locks/{round}-{number}?ttl=1s");
            self.agents[number % NAMES.len()].call("POST", &path, &json!({})).map(drop)
        })
    }

    /// Puts a command into the log that 0.5 cannot read, and waits for as long as the manual demands.
    fn revoke_and_wait(&self) -> Result<()> {
        let agent = &self.agents[0];
        agent.call("POST", "/v1/council/locks/leaked?ttl=1h", &json!({}))?;
        let mut release = Command::new(mingle_program()?);
        release.args(["council", "release", "--prefix", "leak"]);
        run_to_end(release.env("MINGLE_HTTP", agent.http().to_string()), timeouts::JOIN)?;
        std::thread::sleep(Duration::from_secs(60));
        Ok(())
    }

    /// After the rotation of each agent, all files must have the same key, and a new one.
    fn rotate(&self) -> Result<()> {
        let keys = || -> Result<BTreeSet<Vec<String>>> {
            NAMES
                .iter()
                .map(|name| Ok(serde_json::from_slice(&fs::read(self.file(name, "keys"))?)?))
                .collect()
        };
        for agent in &self.agents {
            let before = keys()?;
            let steps = agent.call("POST", "/v1/cluster/keys/rotate", &json!({}))?;
            let after = keys()?;
            ensure!(
                after != before && after.iter().flatten().count() == 1,
                "{} rotates with {steps}",
                agent.name()
            );
        }
        Ok(())
    }
}
