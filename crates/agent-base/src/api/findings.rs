//! The problems of an agent and of its cluster.

use std::collections::BTreeMap;
use std::mem::take;

use serde::{Deserialize, Serialize};

use super::{DecisionView, MemberView, MissingMember, SelfView};
use crate::output;

/// A problem that an operator should fix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Finding {
    /// A stable name, such as `disk_failing`. Later versions add kinds.
    pub kind: String,
    /// `critical` or `warning`.
    pub severity: String,
    /// The names of the members that have the problem.
    pub members: Vec<String>,
    /// What the problem is about.
    #[serde(default)]
    pub subject: Subject,
    /// What is wrong. The wording may change.
    #[serde(default)]
    pub cause: String,
    /// What to do. Empty if an agent before 0.5 reported the problem.
    #[serde(default)]
    pub fix: String,
    /// The members on whose machines to apply the fix. Empty if the place does not matter.
    #[serde(default)]
    pub fix_on: Vec<String>,
    /// The cause and the fix in one line.
    pub text: String,
}

/// The members, services, stores or jobs that a problem is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Subject {
    /// `member`, `service`, `store`, `job` or `council`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Their names. Empty for the council.
    pub names: Vec<String>,
}

impl Finding {
    /// Returns the fix together with the place where it applies.
    pub fn advice(&self) -> Option<String> {
        const MAX_NAMED: usize = 3;
        let place = output::list(self.fix_on.iter().map(|name| output::cell(name)), MAX_NAMED);
        let on = if place.is_empty() { "" } else { " on " };
        (!self.fix.is_empty()).then(|| format!("Fix{on}{place}: {}", self.fix))
    }

    /// Sets a subject other than the members.
    pub fn concerning(self, kind: &str, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let names = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        Self { subject: Subject { kind: kind.to_owned(), names }, ..self }.worded()
    }

    /// Derives the text from the other fields. A finding of mingle 0.4 has only a text, which
    /// becomes its cause.
    pub fn worded(mut self) -> Self {
        if self.cause.is_empty() {
            self.cause = take(&mut self.text);
        }
        for names in [&mut self.members, &mut self.fix_on, &mut self.subject.names] {
            names.sort();
            names.dedup();
        }
        if matches!(&*self.subject.kind, "" | "member") {
            self.subject = Subject { kind: "member".to_owned(), names: self.members.clone() };
        }
        self.text = match self.advice() {
            Some(advice) => format!("{} {advice}", self.cause),
            None => self.cause.clone(),
        };
        self
    }
}

/// The result of an examination of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DoctorView {
    /// The problems, the worst first. It is empty if all is well.
    pub findings: Vec<Finding>,
    /// The names of the agents that responded.
    pub examined: Vec<String>,
    /// All other members, each with the reason.
    pub unexamined: Vec<MissingMember>,
}

/// The state of an agent for a bug report, without keys, tokens, commands, payloads and stored values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DiagnosticsView {
    /// The time on the agent's clock.
    pub now: String,
    /// The operating system and the processor's architecture.
    pub system: String,
    /// The agent itself.
    pub agent: SelfView,
    /// The settings that have a value, by name.
    pub settings: BTreeMap<String, String>,
    /// The counters and gauges, by their name and label in `/metrics`.
    pub metrics: BTreeMap<String, u64>,
    /// Up to 256 members that are not alive, or that lose packets.
    pub troubled: Vec<MemberView>,
    /// The recent events about members and the agent itself.
    pub events: Vec<DecisionView>,
}
