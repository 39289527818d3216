//! The commands of two Serf agents that depend on the mingle agents around them.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::cluster::{Kit, PeerKinds, Setting};
use super::goodbyes::{wait_for, wait_until_met};
use super::record::{ensure_clean_mingle_log, ensure_clean_record};
use super::timeouts;
use crate::context::Context;
use crate::peers::{Key, MingleAgent, SerfAgent, SerfVersion};
use crate::poll::{Attempt, wait_until};
use crate::view::{MemberState, View};

const AGENTS: usize = 8;
const EVENTS: usize = 20;

pub(super) fn among_mingle_agents(context: &Context) -> Result<()> {
    let kit = Kit { context, peer_kinds: PeerKinds::All, setting: Setting::KEY_32 };
    let mut cluster = Cluster { kit, serfs: Vec::new(), agents: Vec::new() };
    let [first, second] = SerfVersion::ALL;
    context.step("start", || cluster.start(first))?;
    context.step("events run once on all", || cluster.send_events(0, "old"))?;
    context.step("an agent joins through mingle", || cluster.add_serf(second))?;
    context.step("it runs no old event, and all run its own", || cluster.send_events(1, "new"))?;
    context.step("queries", || cluster.ask())?;
    context.step("nothing was refused", || cluster.ensure_clean())?;
    context.step("the key changes", || cluster.change_key())?;
    context.step("force-leave from both sides", || cluster.force_leave())
}

struct Cluster<'a> {
    kit: Kit<'a>,
    serfs: Vec<SerfAgent>,
    agents: Vec<MingleAgent>,
}

impl Cluster<'_> {
    fn start(&mut self, version: SerfVersion) -> Result<()> {
        self.add_serf(version)?;
        for number in 0..AGENTS {
            let name = format!("agent-{number}");
            let mut options = self.kit.agent_options(&name, &self.seed())?;
            options.extra = self.handlers("--on", &name);
            self.agents.push(MingleAgent::start(self.kit.context, &options)?);
        }
        wait_until_met(&self.views())
    }

    fn add_serf(&mut self, version: SerfVersion) -> Result<()> {
        let name = format!("serf-{version}");
        let mut options = self.kit.serf_options(&name, &self.seed())?;
        options.extra = self.handlers("-event-handler", &name);
        self.serfs.push(SerfAgent::start(self.kit.context, version, &options)?);
        wait_until_met(&self.views())
    }

    /// Returns the address of the latest mingle agent, or else of a Serf agent.
    fn seed(&self) -> Vec<SocketAddr> {
        let agent = self.agents.last().map(MingleAgent::addr);
        Vec::from_iter(agent.or_else(|| self.serfs.first().map(SerfAgent::addr)))
    }

    fn handlers(&self, flag: &str, name: &str) -> Vec<String> {
        let file = self.file(name);
        let event = format!("{flag}=user=echo $SERF_USER_EVENT $(cat) >> '{}'", file.display());
        vec![event, format!("{flag}=query:who=echo $SERF_SELF_NAME")]
    }

    fn file(&self, name: &str) -> PathBuf {
        self.kit.context.log_dir().join(format!("{name}.events"))
    }

    fn views(&self) -> Vec<&dyn View> {
        let serfs = self.serfs.iter().map(|serf| -> &dyn View { serf });
        serfs.chain(self.agents.iter().map(|agent| -> &dyn View { agent })).collect()
    }

    /// Sends events, and waits until each member has run exactly these since the last call.
    fn send_events(&self, sender: usize, name: &str) -> Result<()> {
        let mut expected = Vec::new();
        for number in 0..EVENTS {
            self.serfs[sender].command("event", &["-coalesce=false", name, &number.to_string()])?;
            expected.push(format!("{name} {number}"));
        }
        expected.sort();
        for file in self.views().iter().map(|view| self.file(view.name())) {
            // Serf's own gossip may miss, and then a push/pull brings the event.
            wait_until(&format!("the events in {}", file.display()), timeouts::JOIN, || {
                let text = fs::read_to_string(&file).unwrap_or_default();
                let mut lines = Vec::from_iter(text.lines());
                lines.sort_unstable();
                Ok(if lines == expected { Attempt::Done(()) } else { Attempt::NotYet(text) })
            })?;
            fs::remove_file(file)?;
        }
        Ok(())
    }

    fn ask(&self) -> Result<()> {
        let all = BTreeSet::from_iter(self.views().iter().map(|view| view.name().to_owned()));
        let some = BTreeSet::from(["agent-1", "agent-2"].map(str::to_owned));
        let filters = [r"-tag=role=t-[\d]", "-node=agent-1", "-node=agent-2", "-relay-factor=3"];
        for (serf, flags, expected) in
            [(&self.serfs[0], &[][..], all), (&self.serfs[1], &filters, some)]
        {
            let output =
                serf.command("query", &[flags, &["-format=json", "-timeout=4s", "who"]].concat())?;
            let result: Value = serde_json::from_str(&output)?;
            let acks: BTreeSet<String> = serde_json::from_value(result["Acks"].clone())?;
            let answers =
                Value::from_iter(expected.iter().map(|name| (name.clone(), format!("{name}\n"))));
            ensure!(
                acks == expected && result["Responses"] == answers,
                "{} got {result}",
                serf.name()
            );
        }
        self.serfs[1].command("reachability", &[]).map(drop)
    }

    fn ensure_clean(&self) -> Result<()> {
        self.agents.iter().try_for_each(|agent| {
            ensure_clean_record(agent)?;
            ensure_clean_mingle_log(agent.name(), &agent.logs()?)
        })
    }

    /// Each command fails unless all members have answered.
    fn change_key(&self) -> Result<()> {
        let old =
            self.kit.serf_options("any", &[])?.key.map(|key| key.to_base64()).unwrap_or_default();
        let new = Key::of_32_bytes(99).to_base64();
        for (verb, key) in [("install", &new), ("use", &new), ("remove", &old), ("remove", &old)] {
            self.serfs[0].command("keys", &[&format!("-{verb}={key}")])?;
        }
        let (list, all) = (self.serfs[1].command("keys", &["-list"])?, self.views().len());
        ensure!(
            list.contains(&format!("[{all}/{all}]")) && list.contains(&new) && !list.contains(&old),
            "{list}"
        );
        let is_warned = self.agents[0].logs()?.contains("a restart would undo");
        ensure!(is_warned, "an agent without a keyring file does not warn");
        Ok(())
    }

    fn force_leave(&self) -> Result<()> {
        let ([staying, by_serf, by_mingle, ..], serf) = (&self.agents[..], &self.serfs[0]) else {
            unreachable!("there are more")
        };
        let both: [&dyn View; 2] = [staying, serf];
        for victim in [by_serf, by_mingle] {
            victim.kill()?;
            both.iter().try_for_each(|view| wait_for(*view, victim.name(), MemberState::Failed))?;
        }
        serf.command("force-leave", &[by_serf.name()])?;
        staying.call("POST", "/v1/force-leave", &json!({ "name": by_mingle.name() }))?;
        for victim in [by_serf, by_mingle] {
            both.iter().try_for_each(|view| wait_for(*view, victim.name(), MemberState::Left))?;
        }
        Ok(())
    }
}
