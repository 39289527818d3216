//! The processes of one council, each on a host of its own.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mingle_sim::leases::Operation;
use tempfile::TempDir;

use super::member::Work;
use crate::chaos::network::{Cut, Host, Network, Traffic};
use crate::peers::Process;
use crate::poll::{Attempt, wait_until};

/// A network for five voters and a client, which many councils use in turn.
pub(super) struct Hosts {
    hosts: Vec<Arc<Host>>,
    network: Network,
}

impl Hosts {
    pub(super) fn create(prefix: &str) -> Result<Self> {
        let mut network = Network::create(prefix)?;
        Ok(Self { hosts: (0..6).map(|_| network.add_host()).collect::<Result<_>>()?, network })
    }
}

pub(super) struct Stage<'a> {
    /// The voters, and then one client.
    pub(super) processes: Vec<Process>,
    /// The state folder of each.
    pub(super) states: Vec<PathBuf>,
    hosts: &'a Hosts,
    work: Work,
    folder: TempDir,
}

impl<'a> Stage<'a> {
    pub(super) fn new(hosts: &'a Hosts, voters: usize, work: Work) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("mingle-council-").tempdir()?;
        let states = (0..=voters).map(|index| folder.path().join(index.to_string())).collect();
        Ok(Self { processes: Vec::new(), states, hosts, work, folder })
    }

    /// Founds the council, and runs a script on it. Keeps the logs if that fails.
    pub(super) fn play<T>(mut self, script: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.cut(&[], &[])?;
        for index in 0..self.states.len() {
            let found = (index + 1 == self.states.len()).then_some("--found");
            self.processes.push(self.spawn(index, found)?);
        }
        let result = script(&mut self);
        result.with_context(|| format!("see the logs in {}", self.folder.keep().display()))
    }

    fn spawn(&self, index: usize, flag: Option<&str>) -> Result<Process> {
        let hosts = &self.hosts.hosts[..self.states.len()];
        let (mut command, name) = (Command::new(std::env::current_exe()?), index.to_string());
        command.arg("council-member").arg(&self.states[index]).arg(&name);
        command.arg(format!("{:?}", self.work).to_lowercase());
        command.args(hosts.iter().map(|host| host.ip.to_string())).args(flag);
        hosts[index].namespace.run(|| Process::spawn(&name, &mut command, self.folder.path()))
    }

    pub(super) fn restart(&mut self, index: usize) -> Result<()> {
        self.processes[index] = self.spawn(index, None)?;
        Ok(())
    }

    /// Drops all packets between two groups of members, and no others.
    pub(super) fn cut(&self, one: &[usize], other: &[usize]) -> Result<()> {
        let ips = |group: &[usize]| group.iter().map(|&index| self.hosts.hosts[index].ip).collect();
        let cut = |from, to| Cut { from: ips(from), to: ips(to), traffic: Traffic::All };
        let cuts = if one.is_empty() { vec![] } else { vec![cut(one, other), cut(other, one)] };
        self.hosts.network.cut(&cuts, self.folder.path())
    }

    /// Cuts these members off from all others.
    pub(super) fn isolate(&self, group: &[usize]) -> Result<()> {
        self.cut(group, &Vec::from_iter((0..self.states.len()).filter(|it| !group.contains(it))))
    }

    /// Returns the operations of all members so far, each with its member.
    pub(super) fn history(&self) -> Result<Vec<(usize, Operation)>> {
        let mut history = Vec::new();
        for (index, process) in self.processes.iter().enumerate() {
            let log = process.log()?;
            ensure!(!log.contains("panicked"), "member {index} panicked");
            history
                .extend(log.lines().filter_map(|it| Some((index, serde_json::from_str(it).ok()?))));
        }
        Ok(history)
    }

    /// Waits for an operation that meets a condition.
    pub(super) fn await_operation(
        &self,
        what: &str,
        is_wanted: impl Fn(usize, &Operation) -> bool,
    ) -> Result<(usize, Operation)> {
        wait_until(what, Duration::from_secs(60), || {
            let found = self.history()?.into_iter().find(|(index, it)| is_wanted(*index, it));
            Ok(found.map_or_else(|| Attempt::NotYet("it has not happened".into()), Attempt::Done))
        })
    }
}
