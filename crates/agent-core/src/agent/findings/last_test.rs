//! The findings of the agent's last test of the network, which nothing else would show.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use mingle::sync::lock;

use super::Kind;
use crate::api::findings::Finding;

#[derive(Default)]
pub struct LastTest(Mutex<Option<(Instant, Vec<Finding>)>>);

const LASTS: Duration = Duration::from_secs(300);

impl LastTest {
    /// Returns `true` for the findings that only a test can have.
    pub(crate) fn is_source_of(finding: &Finding) -> bool {
        Kind::TcpBlocked.is(finding) || Kind::SmallMtu.is(finding)
    }

    pub fn set(&self, mut findings: Vec<Finding>) {
        findings.retain(Self::is_source_of);
        for finding in &mut findings {
            finding.fix += " Then run \"mingle doctor\" to repeat the test.";
        }
        let findings = findings.into_iter().map(Finding::worded).collect();
        *lock(&self.0) = Some((Instant::now(), findings));
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let last = lock(&self.0).clone().filter(|(at, _)| at.elapsed() < LASTS);
        last.map(|(_, findings)| findings).unwrap_or_default()
    }
}
