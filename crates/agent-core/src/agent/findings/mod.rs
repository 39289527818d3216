//! The one list of an agent's problems. It feeds `mingle doctor`, `mingle info`, the web page and the
//! metrics, and needs no request to another member.

mod council;
mod counters;
mod data;
mod files;
mod key_tracking;
mod key_wear;
mod kind;
mod last_test;
mod limits;
mod links;
pub(super) mod loopback;
mod machine;
mod members;
mod restart;
mod usage;
mod words;

use std::sync::Arc;
use std::time::Duration;

use mingle::Stats;
use mingle::join::Census;
use tokio::time::{sleep, timeout};

pub(super) use self::council::{counts_voters, of_voters};
pub use self::counters::Counters;
pub use self::files::Files;
pub use self::key_wear::KeyWear;
pub(super) use self::key_wear::Wear;
pub use self::kind::{KINDS, Kind, sort};
pub(crate) use self::last_test::LastTest;
pub(super) use self::machine::open_ports;
pub use self::usage::Usage;
pub(super) use self::words::{names, names_with};
use super::Agent;
use crate::api::findings::Finding;

impl Agent {
    /// Returns the problems that an operator should fix, the worst first.
    pub async fn findings(&self, stats: &Stats) -> Vec<Finding> {
        self.usage.refresh(&self.cluster).await;
        let mut findings = self.findings_at_start();
        findings.extend(self.of_files().await);
        findings.extend(machine::open_handlers(self));
        findings.extend(machine::failed_reload(self));
        findings.extend(self.handlers.failing().iter().map(|it| Kind::HandlerFailing.advise(it)));
        findings.extend(machine::dropped_events(self));
        findings.extend(self.last_test.findings());
        let census = Census::local(&self.cluster);
        findings.extend(members::missing(self, stats, &census));
        findings.extend(loopback::finding(self, &census, |_| false));
        let mut links = links::findings(&self.cluster, &census);
        // The last test has named the same fault more precisely.
        links.retain(|link| {
            !findings.iter().any(|it| (&it.kind, &it.members) == (&link.kind, &link.members))
        });
        findings.extend(links);
        findings.extend(limits::findings(self, stats, &census));
        findings.extend(key_tracking::finding(self));
        findings.extend(council::of_all(&self.cluster, &self.council));
        findings.extend(data::services(self));
        findings.extend(data::node_checks(self));
        findings.extend(self.counters.findings(stats, &self.transport));
        if let Some(exhausted) = machine::descriptors() {
            // Without descriptors, every access to a file fails.
            findings.retain(|it| !Kind::DiskFailing.is(it) && !Kind::CertificateNotRenewed.is(it));
            findings.push(exhausted);
        }
        let name = self.cluster.name();
        let mut findings: Vec<_> =
            findings.into_iter().map(|it| kind::attribute(it, name)).collect();
        loopback::drop_symptoms(&mut findings);
        sort(&mut findings);
        findings
    }

    /// Reads the settings as a restart would, and reports why that would fail. Deriving keys from a
    /// passphrase is too expensive for [`Agent::findings`].
    pub(super) async fn rehearse_restart(&self, within: Duration) -> Option<Finding> {
        let finding = match timeout(within, restart::of_settings(self)).await {
            Ok(finding) => finding.filter(|_| machine::descriptors().is_none())?,
            Err(_) => restart::unchecked(within),
        };
        Some(kind::attribute(finding, self.cluster.name()))
    }

    /// Waits until a file system that hangs is among the findings.
    pub(crate) async fn inspect_files(&self) {
        self.files.expire().await;
        self.of_files().await;
        // On a disk that is only slow, some inspection is always undecided.
        for _ in 1..files::STUCK {
            if !self.files.is_undecided().await {
                return;
            }
            sleep(files::FRESH).await;
            self.of_files().await;
        }
    }

    async fn of_files(&self) -> Vec<Finding> {
        self.files.findings(self).await
    }

    /// Returns the problems that count even before the agent has met its cluster, or has run its checks.
    pub fn findings_at_start(&self) -> Vec<Finding> {
        let mut findings = self.unlogged_findings();
        findings.extend(machine::open_gossip(self));
        findings.extend(members::of_itself(&self.cluster));
        findings.extend(data::of_itself(self));
        findings.extend(council::of_itself(&self.council));
        sort(&mut findings);
        findings
    }

    /// Returns those of them that the library does not log.
    pub fn unlogged_findings(&self) -> Vec<Finding> {
        machine::findings(self)
    }
}

/// Takes the samples that later findings need, until the node stops.
pub(super) async fn sample(agent: Arc<Agent>) {
    tokio::join!(sample_counters(&agent), key_tracking::track(&agent));
}

async fn sample_counters(agent: &Agent) {
    while timeout(counters::INTERVAL, agent.cluster.stopped()).await.is_err() {
        agent.counters.note(&agent.cluster.stats().await);
        // A disk that hangs must be known before the first caller asks.
        agent.inspect_files().await;
    }
}

pub fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(|finding| finding.text.clone()).collect()
}
