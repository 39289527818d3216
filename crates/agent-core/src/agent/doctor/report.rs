//! The report of one agent: its findings, the results of its tests, and what must be equal on all.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use mingle::Config;
use mingle::messaging::Call;
use mingle::monitoring::{Connections, Path};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::limits::{self, Distance};
use super::open_api::Protection;
use super::paths::{self, Tests};
use super::questions::Examine;
use crate::agent::Agent;
use crate::agent::findings::Wear;
use crate::api::findings::Finding;
use crate::output::json_line;
use crate::text::truncated;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    pub(super) version: String,
    /// The settings that must be the same on all members, by their flag.
    pub(super) timing: BTreeMap<String, String>,
    /// The ways from this agent to others.
    pub(super) paths: Tests,
    /// The results that travel apart from `paths`, where mingle 0.4 would reject them.
    #[serde(default)]
    pub(super) congested: Tests,
    /// The times at which the question arrived and the answer left, in milliseconds since 1970.
    pub(super) clock_ms: [i64; 2],
    /// Agents before 0.6 send none, and so count as neither open nor protected.
    #[serde(default)]
    pub(super) protection: Protection,
    /// The fingerprint and the use of the primary key, if the cipher wears it out. Since 0.6.
    #[serde(default)]
    pub(super) key_wear: Option<(String, Wear)>,
}

/// The reports by the name of their agent.
pub(super) type Reports = BTreeMap<String, Received>;

/// A report at the agent that has asked.
pub(super) struct Received {
    pub(super) report: Report,
    /// The milliseconds by which the member's clock may be ahead, whichever way took longer.
    pub(super) offset_ms: RangeInclusive<i64>,
}

/// The limits of a report. A thousand members may all report the same dead ones.
const MAX_FINDINGS: usize = 64;
const MAX_MEMBERS: usize = 64;
const MAX_TEXT: usize = 1000;
const MAX_ENTRIES: usize = 16;

impl Received {
    /// Completes a report that has arrived `after` the question.
    pub(super) fn new(mut report: Report, asked_ms: i64, after: Duration) -> Self {
        report.paths.append(&mut report.congested);
        report.shorten();
        let arrived_ms = asked_ms.saturating_add(milliseconds(after));
        let [began, ended] = report.clock_ms;
        let offset_ms = ended.saturating_sub(arrived_ms)..=began.saturating_sub(asked_ms);
        Self { report, offset_ms }
    }
}

impl Report {
    fn into_json(mut self) -> String {
        self.shorten();
        let paths = take(&mut self.paths).into_iter();
        (self.congested, self.paths) = paths.partition(|(_, path)| *path == Path::Congested);
        json_line(&self)
    }

    fn shorten(&mut self) {
        self.timing = take(&mut self.timing).into_iter().take(MAX_ENTRIES).collect();
        self.paths = take(&mut self.paths).into_iter().take(MAX_ENTRIES).collect();
        self.findings.truncate(MAX_FINDINGS);
        for Finding { members, subject, cause, fix, fix_on, text, .. } in &mut self.findings {
            for names in [members, fix_on, &mut subject.names] {
                names.truncate(MAX_MEMBERS);
            }
            for text in [cause, fix, text] {
                *text = truncated(text, MAX_TEXT).to_owned();
            }
        }
    }
}

pub(super) fn clock_ms() -> i64 {
    milliseconds(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn milliseconds(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

fn config(agent: &Agent) -> Config {
    agent.timing.of(agent.profile.config())
}

pub(super) async fn answer(agent: &Agent, call: Call<Examine>) {
    let began = clock_ms();
    let test = |name: String| async move {
        let path = agent.paths.test(&name, Distance::to(&agent.cluster, [&name]).exchange()).await;
        let is_distant =
            agent.cluster.rtt(&name).is_some() && !agent.cluster.round_trip([&name]).is_zero();
        (name, if agent.transport.is_udp() { path } else { paths::in_connection(path, is_distant) })
    };
    let peers = paths::peers(&agent.cluster, call.seed);
    // The majority may be back since the last call.
    let council = async {
        let local = agent.council.local();
        if local.has_missed_majority {
            let within = Distance::to(&agent.cluster, local.voters).exchange();
            drop(timeout(within, agent.council.status_in_pages()).await);
        }
    };
    let restart = agent.rehearse_restart(limits::CHECKS);
    let (paths, restart, (), (), _) = tokio::join!(
        join_all(peers.into_iter().map(test)),
        restart,
        council,
        agent.inspect_files(),
        agent.council.check_disk()
    );
    let mut paths = Tests::from_iter(paths);
    // A member that responds through a relay is running, and the finding about the relay names the link.
    for link in agent.cluster.broken_links() {
        if matches!(link.connections, Connections::Relayed(_))
            && paths.get(&*link.member) == Some(&Path::Silent)
        {
            paths.remove(&*link.member);
        }
    }
    agent.last_test.set(paths::findings(&[(agent.cluster.name(), &paths)]));
    let mut report = Report {
        findings: agent.findings(&agent.cluster.stats().await).await,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        timing: timing(&config(agent)),
        paths,
        congested: Tests::new(),
        clock_ms: [began, clock_ms()],
        protection: Protection::of(agent),
        key_wear: agent.primary_key_wear(),
    };
    report.findings.extend(restart);
    // This fails if the member has given up.
    let _ = call.respond(&report.into_json());
}

fn timing(config: &Config) -> BTreeMap<String, String> {
    let optional =
        |time: Option<_>| time.map_or("unset".to_owned(), |it: Duration| format!("{it:?}"));
    let settings = [
        ("--probe-interval", format!("{:?}", config.probe_interval)),
        ("--suspicion-mult", config.suspicion_mult.to_string()),
        ("--pause-tolerance", optional(config.pause_tolerance)),
        ("--silence-tolerance", optional(config.silence_tolerance)),
    ];
    settings.into_iter().map(|(flag, value)| (flag.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_does_not_report_its_protection_is_not_called_open() {
        let old = r#"{"findings": [], "version": "0.5.0", "timing": {}, "paths": {}, "clock_ms": [0, 0]}"#;
        let old: Report = serde_json::from_str(old).unwrap();
        let new: Protection = serde_json::from_str(r#"{"has_token": true}"#).unwrap();
        let [a, b] = ["a", "b"].map(str::to_owned);
        assert_eq!(super::super::open_api::findings(&[(&a, &new), (&b, &old.protection)]), []);
    }

    #[test]
    fn a_congested_path_is_reported_where_mingle_0_4_ignores_it() {
        let paths = Tests::from([("a".to_owned(), Path::Open), ("b".to_owned(), Path::Congested)]);
        let json = Report { paths: paths.clone(), ..Report::default() }.into_json();
        let sent: Report = serde_json::from_str(&json).unwrap();
        assert_eq!(sent.paths, Tests::from([("a".to_owned(), Path::Open)]));
        assert_eq!(Received::new(sent, 0, Duration::ZERO).report.paths, paths);
    }
}
