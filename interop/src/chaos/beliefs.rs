//! Reads from the agents' logs which members they suspected or declared dead, and decides which of
//! these beliefs were false.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

/// A period in which some nodes may believe that others are down, because they cannot reach them or
/// because those nodes do not run.
#[derive(Debug, Clone)]
pub(super) struct Excuse {
    pub(super) observers: BTreeSet<String>,
    pub(super) subjects: BTreeSet<String>,
    pub(super) from: SystemTime,
    /// The end of the period; `None` while it lasts.
    pub(super) until: Option<SystemTime>,
}

impl Excuse {
    fn covers(&self, belief: &Belief) -> bool {
        self.observers.contains(&belief.observer)
            && self.subjects.contains(&belief.subject)
            && self.from <= belief.at
            && self.until.is_none_or(|until| belief.at <= until)
    }
}

/// A suspicion or death in one agent's view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Belief {
    pub(super) at: SystemTime,
    pub(super) observer: String,
    pub(super) subject: String,
    pub(super) change: Change,
    pub(super) origin: Origin,
    pub(super) why: String,
}

/// The new state of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// The member is suspected.
    Suspected,
    /// The member is dead.
    Failed,
}

/// The origin of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The observing agent itself.
    Here,
    /// Another node, whose claim the agent received.
    Elsewhere,
}

/// The number of selected beliefs, for example of all deaths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub(super) struct Share {
    /// False ones: the member was up and reachable.
    pub(super) wrong: usize,
    /// All of them.
    pub(super) all: usize,
}

/// The beliefs in the logs of all agents.
#[derive(Debug, Default)]
pub(super) struct Record {
    beliefs: Vec<Belief>,
    /// The number of false claims that agents refuted.
    pub(super) refutations: usize,
}

impl Record {
    /// Adds the log of one agent process, as `--log-format json` writes it.
    pub(super) fn add(&mut self, observer: &str, log: &str) -> Result<()> {
        for line in log.lines().filter(|line| line.starts_with("{\"timestamp\"")) {
            // A killed agent may leave an incomplete last line.
            let Ok(line) = serde_json::from_str::<LogRecord>(line) else { continue };
            match line.fields.message.as_str() {
                "refuted" => self.refutations += 1,
                "membership" => self.beliefs.extend(line.belief(observer)?),
                _ => {}
            }
        }
        Ok(())
    }

    /// Counts the beliefs that `meant` selects.
    pub(super) fn share(&self, excuses: &[Excuse], selects: impl Fn(&Belief) -> bool) -> Share {
        let all: Vec<_> = self.beliefs.iter().filter(|belief| selects(belief)).collect();
        let is_wrong = |belief: &&&Belief| !excuses.iter().any(|excuse| excuse.covers(belief));
        Share { wrong: all.iter().filter(is_wrong).count(), all: all.len() }
    }

    /// Describes each false death, the earliest first.
    pub(super) fn false_deaths(&self, excuses: &[Excuse]) -> Vec<String> {
        let mut deaths: Vec<_> = self
            .beliefs
            .iter()
            .filter(|belief| belief.change == Change::Failed)
            .filter(|belief| !excuses.iter().any(|excuse| excuse.covers(belief)))
            .collect();
        deaths.sort_by_key(|belief| belief.at);
        let words = |belief: &&Belief| {
            let at = humantime::format_rfc3339_millis(belief.at);
            format!("{at} {} declared {} dead: {}", belief.observer, belief.subject, belief.why)
        };
        deaths.iter().map(words).collect()
    }
}

#[derive(Deserialize)]
struct LogRecord {
    timestamp: String,
    fields: Fields,
}

#[derive(Deserialize)]
struct Fields {
    #[serde(default)]
    message: String,
    #[serde(default)]
    change: String,
    #[serde(default)]
    member: String,
    #[serde(default)]
    why: String,
    #[serde(default)]
    via: String,
}

impl LogRecord {
    fn belief(self, observer: &str) -> Result<Option<Belief>> {
        let change = match self.fields.change.as_str() {
            "suspected" => Change::Suspected,
            "failed" => Change::Failed,
            _ => return Ok(None),
        };
        let at = humantime::parse_rfc3339(&self.timestamp)
            .with_context(|| format!("{:?} is not a timestamp", self.timestamp))?;
        let here = self.fields.via == "here";
        Ok(Some(Belief {
            at,
            observer: observer.to_owned(),
            subject: self.fields.member.trim_matches('"').to_owned(),
            change,
            origin: if here { Origin::Here } else { Origin::Elsewhere },
            why: self.fields.why,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = concat!(
        r#"{"event":"ready"}"#,
        "\n",
        r#"{"timestamp":"2026-01-01T00:00:05.5Z","level":"INFO","fields":{"message":"membership","change":"failed","#,
        r#""member":"\"b\"","why":"not heard of","via":"here"},"target":"mingle::events"}"#,
        "\n",
        r#"{"timestamp":"2026-01-01T00:00:09Z","level":"INFO","fields":{"message":"membership","change":"joined","#,
        r#""member":"\"b\"","why":"it announced itself","via":"here"},"target":"mingle::events"}"#,
        "\n",
        r#"{"timestamp":"2026-01-01T00:00:10Z","level":"INFO","fields":{"message":"refuted"},"target":"x"}"#,
        "\n{\"timestamp\":\"2026",
    );

    fn record() -> Record {
        let mut record = Record::default();
        record.add("a", LOG).unwrap();
        record
    }

    fn excuse(observer: &str, from: &str, until: Option<&str>) -> Excuse {
        let time = |text: &str| humantime::parse_rfc3339(text).unwrap();
        Excuse {
            observers: BTreeSet::from([observer.to_owned()]),
            subjects: BTreeSet::from(["b".to_owned()]),
            from: time(from),
            until: until.map(time),
        }
    }

    #[test]
    fn beliefs_are_read_from_logs() {
        let record = record();
        let share = record.share(&[], |belief| belief.change == Change::Failed);
        assert_eq!(share, Share { wrong: 1, all: 1 });
        assert_eq!(record.refutations, 1);
        let words = ["2026-01-01T00:00:05.500Z a declared b dead: not heard of"];
        assert_eq!(record.false_deaths(&[]), words);
    }

    #[test]
    fn an_excuse_covers_only_its_nodes_and_its_period() {
        let wrong = |excuse: Excuse| record().share(&[excuse], |_| true).wrong;
        let (before, after) = ("2026-01-01T00:00:05Z", "2026-01-01T00:00:06Z");
        assert_eq!(wrong(excuse("a", before, Some(after))), 0);
        assert_eq!(wrong(excuse("a", before, None)), 0);
        assert_eq!(wrong(excuse("a", before, Some(before))), 1);
        assert_eq!(wrong(excuse("a", after, None)), 1);
        assert_eq!(wrong(excuse("c", before, None)), 1);
    }
}
