//! A rolling upgrade of agents that share a store, events and a council.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::timeouts;
use crate::context::Context;
use crate::peers::{
    Key, MingleAgent, MingleOptions, Profile, Release, Transport, loopback_v4, mingle_program,
    run_to_end,
};
use crate::poll::{Attempt, wait_until};
use crate::view::{Expectation, View, wait_until_views_agree};

/// Two of three voters run mingle 0.2, and are upgraded one after the other. An agent of each other
/// release stays as it is.
pub(super) fn live(context: &Context) -> Result<()> {
    let mut cluster = context.step("start", || Cluster::start(context))?;
    let voters = json!({ "voters": NAMES });
    context.step("found the council", || cluster.agents[2].call("POST", "/v1/council", &voters))?;
    for upgraded in 0..=RELEASED {
        let step = |what: &str, run: fn(&Cluster, usize) -> Result<()>| {
            context.step(&format!("{what} after {upgraded} upgrades"), || run(&cluster, upgraded))
        };
        step("membership", |cluster, _| cluster.wait_until_together())?;
        step("the store", Cluster::share_entries)?;
        step("an export", Cluster::export)?;
        step("events and queries", Cluster::share_events)?;
        step("locks", |cluster, _| cluster.share_locks())?;
        step("jobs", Cluster::refuse_jobs_until_upgraded)?;
        if upgraded < RELEASED {
            context.step("an upgrade", || cluster.upgrade(context, upgraded))?;
        }
    }
    context.step("an old voter after the first job", || cluster.refuse_old_voter(context))
}

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The number of agents that begin as mingle 0.2.
const RELEASED: usize = 2;
/// The agents that share the store, but neither vote nor get an upgrade.
const BYSTANDERS: [(&str, Release); 3] =
    [("v3", Release::V0_3), ("v4", Release::V0_4), ("v5", Release::V0_5)];

struct Cluster {
    agents: Vec<MingleAgent>,
    options: Vec<MingleOptions>,
    bystanders: Vec<MingleAgent>,
    /// An agent of mingle 0.1, which only knows membership, and only UDP.
    oldest: Option<MingleAgent>,
}

impl Cluster {
    fn start(context: &Context) -> Result<Self> {
        let mut cluster =
            Self { agents: Vec::new(), options: Vec::new(), bystanders: Vec::new(), oldest: None };
        let options = |name, cluster: &Self| MingleOptions {
            key: Some(Key::of_32_bytes(1)),
            profile: Profile::Lan,
            join: cluster.agents.last().map(MingleAgent::addr).into_iter().collect(),
            ..MingleOptions::named(name)
        };
        for (index, name) in NAMES.into_iter().enumerate() {
            let file = context.log_dir().join(name).display().to_string();
            let options = MingleOptions {
                program: (index < RELEASED).then(|| context.peers().released_agent(Release::V0_2)),
                bind: Some(loopback_v4()?),
                extra: vec![
                    format!("--state={file}.state"),
                    format!("--on=user:note=cat >> '{file}.notes'"),
                    format!("--on=query:notes=cat '{file}.notes'"),
                ],
                ..options(name, &cluster)
            };
            cluster.agents.push(MingleAgent::start(context, &options)?);
            cluster.options.push(options);
        }
        for (name, release) in BYSTANDERS {
            let options = MingleOptions {
                program: Some(context.peers().released_agent(release)),
                extra: vec![format!("--state={}.state", context.log_dir().join(name).display())],
                ..options(name, &cluster)
            };
            cluster.bystanders.push(MingleAgent::start(context, &options)?);
        }
        if context.transport() == Transport::Udp {
            let program = Some(context.peers().released_agent(Release::V0_1));
            let options = MingleOptions { program, ..options("oldest", &cluster) };
            cluster.oldest = Some(MingleAgent::start(context, &options)?);
        }
        cluster.wait_until_together()?;
        Ok(cluster)
    }

    fn wait_until_together(&self) -> Result<()> {
        let agents = self.agents.iter().chain(&self.bystanders).chain(&self.oldest);
        let views: Vec<_> = agents.map(|agent| -> &dyn View { agent }).collect();
        let expected = Expectation::alive(views.iter().map(|view| view.name()));
        wait_until_views_agree(&views, &expected, timeouts::JOIN).map(drop)
    }

    fn upgrade(&mut self, context: &Context, index: usize) -> Result<()> {
        stop(&self.agents[index], "released")?;
        self.options[index].program = None;
        self.options[index].join = vec![self.agents[RELEASED].addr()];
        self.agents[index] = MingleAgent::start(context, &self.options[index])?;
        Ok(())
    }

    /// Each agent writes entries, and replaces and removes some of another agent. All must then
    /// have the same ones, including those of earlier rounds.
    fn share_entries(&self, round: usize) -> Result<()> {
        let all = NAMES.len() + BYSTANDERS.len();
        for (index, agent) in self.agents.iter().enumerate() {
            let path =
                |key, query| format!("/v1/kv/default/{round}/{index}/{key}?held_by={all}{query}");
            let next = &self.agents[(index + 1) % self.agents.len()];
            for (key, ttl) in [("kept", ""), ("timed", "&ttl=1h"), ("new", ""), ("gone", "")] {
                agent.call("PUT", &path(key, ttl), &json!(1))?;
            }
            agent.call("PUT", &path("expired", "&ttl=3s"), &json!(1))?;
            next.call("PUT", &path("new", ""), &json!(2))?;
            next.call("DELETE", &path("gone", ""), &Value::Null)?;
        }
        let folders = (0..=round).flat_map(|round| (0..3).map(move |at| format!("{round}/{at}")));
        let entries = |at| ["kept=1", "new=2", "timed=1"].map(|entry| format!("{at}/{entry}"));
        let expected: Vec<_> = folders.flat_map(entries).collect();
        let has_all = |agent: &MingleAgent| {
            let entries: Vec<Value> = serde_json::from_str(&agent.text("/v1/kv/default")?)?;
            let text =
                |entry: &Value| format!("{}={}", entry["key"], entry["value"]).replace('"', "");
            let entries: Vec<_> = entries.iter().map(text).collect();
            ensure!(entries == expected, "it has {entries:?}");
            Ok(())
        };
        wait_for_each(&self.agents, "the entries", has_all)?;
        wait_for_each(&self.bystanders, "the entries", has_all)
    }

    /// Today's command must back up an agent before its upgrade.
    fn export(&self, round: usize) -> Result<()> {
        let mut export = Command::new(mingle_program()?);
        export.args(["kv", "export", "--http", &self.agents[0].http().to_string()]);
        let text = run_to_end(&mut export, timeouts::JOIN)?;
        let end = json!({ "entries": (round + 1) * 9 }).to_string();
        ensure!(text.lines().last() == Some(&end), "the export is {text}");
        Ok(())
    }

    /// Each agent sends an event. A query of each must then show that all have handled all, once.
    fn share_events(&self, round: usize) -> Result<()> {
        let note = |agent: &MingleAgent| format!("<{round} from {}>", agent.name());
        for agent in &self.agents {
            agent.call("POST", "/v1/events", &json!({ "name": "note", "payload": note(agent) }))?;
        }
        wait_for_each(&self.agents, "the answers", |agent| {
            let query = json!({ "name": "notes", "nodes": NAMES });
            let answers = agent.call("POST", "/v1/queries", &query)?;
            let is_in_all = |sender| answers.matches(&note(sender)).count() == NAMES.len();
            ensure!(self.agents.iter().all(is_in_all), "it gets {answers}");
            Ok(())
        })
    }

    /// A lock of each agent must exclude all, and any other agent must be able to release it.
    fn share_locks(&self) -> Result<()> {
        const LOCK: &str = "/v1/council/locks/job?ttl=1m";
        wait_for_each(&self.agents, "the council", |agent| {
            agent.text("/v1/council/locks/job").map(drop)
        })?;
        for (index, agent) in self.agents.iter().enumerate() {
            let lease: Value = serde_json::from_str(&agent.call("POST", LOCK, &json!({}))?)?;
            for other in &self.agents {
                let refusal = other.call("POST", LOCK, &json!({})).err().context("two holders")?;
                ensure!(refusal.to_string().contains("423"), "{refusal:#}");
            }
            let ticket = lease["ticket"].as_str().context("the lease has no ticket")?;
            let next = &self.agents[(index + 1) % self.agents.len()];
            for method in ["PUT", "DELETE"] {
                next.call(method, &format!("/v1/leases/{ticket}"), &Value::Null)?;
            }
        }
        Ok(())
    }

    fn refuse_jobs_until_upgraded(&self, upgraded: usize) -> Result<()> {
        let answer = self.agents[RELEASED].text("/v1/council/jobs/job?period=1h");
        let is_refused =
            answer.as_ref().is_err_and(|error| format!("{error:#}").contains("voter_outdated"));
        ensure!(
            if upgraded < RELEASED { is_refused } else { answer.is_ok() },
            "it gets {answer:?}"
        );
        Ok(())
    }

    /// It could not read the log, which now has a job.
    fn refuse_old_voter(&self, context: &Context) -> Result<()> {
        let state = context.log_dir().join("old.state");
        let options = MingleOptions {
            name: "old".to_owned(),
            program: Some(context.peers().released_agent(Release::V0_2)),
            bind: Some(loopback_v4()?),
            extra: vec![format!("--state={}", state.display())],
            ..self.options[0].clone()
        };
        let _old = MingleAgent::start(context, &options)?;
        wait_for_each(&self.agents, "the refusal", |agent| {
            let answer = agent.call("PUT", "/v1/council/voters/old", &Value::Null);
            let refusal = format!("{:#}", answer.err().context("it is a voter")?);
            ensure!(refusal.contains("mingle 0.3"), "it gets {refusal}");
            Ok(())
        })
    }
}

/// Stops an agent, and renames its log, because the next start waits for a line that it already has.
pub(super) fn stop(agent: &MingleAgent, run: &str) -> Result<()> {
    let process = agent.process();
    process.terminate()?;
    process.wait_for_exit(timeouts::JOIN)?;
    Ok(std::fs::rename(
        process.log_path(),
        process.log_path().with_extension(format!("{run}.log")),
    )?)
}

pub(super) fn wait_for_each(
    agents: &[MingleAgent],
    what: &str,
    check: impl Fn(&MingleAgent) -> Result<()>,
) -> Result<()> {
    agents.iter().try_for_each(|agent| {
        wait_until(&format!("{what} of {}", agent.name()), timeouts::JOIN, || {
            Ok(check(agent).map_or_else(|why| Attempt::NotYet(format!("{why:#}")), Attempt::Done))
        })
    })
}
