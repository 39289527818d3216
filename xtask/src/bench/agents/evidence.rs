//! Collects from mingle's logs why agents were declared dead, and how often checks failed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use serde_json::Value;

#[derive(Default)]
pub(super) struct Evidence {
    /// The log lines by the member that they describe.
    lines: BTreeMap<String, Vec<Line>>,
    pub(super) failed_checks: usize,
}

struct Line {
    at: SystemTime,
    author: String,
    is_verdict: bool,
    /// `false` if the author only repeats another agent's claim.
    is_first_hand: bool,
    text: String,
}

/// The most lines to show on each side of a verdict.
const CONTEXT: usize = 4;
/// Lines that are further from a verdict belong to another incident.
const INCIDENT: Duration = Duration::from_secs(120);

impl Evidence {
    pub(super) fn read(&mut self, author: &str, line: &str) {
        self.failed_checks += usize::from(line.contains("a check has failed"));
        if let Some((member, line)) = parse(author, line) {
            self.lines.entry(member).or_default().push(line);
        }
    }

    /// Describes the first verdict about a member that was running, with the suspicions and
    /// refutations around it. Returns `None` if there is no such verdict.
    pub(super) fn false_death(
        &self,
        member: &str,
        was_running: impl Fn(SystemTime) -> bool,
    ) -> Option<String> {
        let mut lines = Vec::from_iter(self.lines.get(member)?);
        lines.sort_by_key(|line| line.at);
        let is_false = |line: &&Line| line.is_verdict && was_running(line.at);
        let (before, rest) = lines.split_at(lines.iter().position(is_false)?);
        let (verdict, after) = rest.split_first()?;
        let believers =
            BTreeSet::from_iter(rest.iter().copied().filter(is_false).map(|line| &line.author));
        let near = verdict.at - INCIDENT..verdict.at + INCIDENT;
        let is_shown = |line: &&&Line| line.is_first_hand && near.contains(&line.at);
        let mut shown = Vec::from_iter(before.iter().rev().filter(is_shown).take(CONTEXT));
        shown.reverse();
        shown.push(verdict);
        shown.extend(after.iter().filter(is_shown).take(CONTEXT));
        let mut report = format!("  {member} was dead for {} of the agents:", believers.len());
        for Line { at, author, text, .. } in shown {
            let _ =
                write!(report, "\n    {} {author} {text}", humantime::format_rfc3339_millis(*at));
        }
        Some(report)
    }
}

/// Reads a verdict, a failed probe or a refutation, and returns it with its member.
fn parse(author: &str, line: &str) -> Option<(String, Line)> {
    // Most lines are about joins, and parsing them all would take CPU time from the agents.
    let words = ["failed", "suspected", "refuted"];
    words.iter().find(|word| line.contains(**word))?;
    let line: Value = serde_json::from_str(line).ok()?;
    let fields = &line["fields"];
    let what = fields["change"].as_str().or_else(|| fields["message"].as_str())?;
    let (is_verdict, is_first_hand) =
        (what == "failed", what == "refuted" || fields["via"] == "here");
    if !words.contains(&what) || !(is_verdict || is_first_hand) {
        return None;
    }
    let mut text = format!("{what}: {}", fields["why"].as_str().unwrap_or_default());
    for name in ["incarnation", "via", "last_ack", "lag", "port_closed"] {
        if let Some(value) = fields.get(name) {
            let _ = write!(text, " {name}={value}");
        }
    }
    let at = humantime::parse_rfc3339(line["timestamp"].as_str()?).ok()?;
    let member = fields["member"].as_str().unwrap_or(author).to_owned();
    Some((member, Line { at, author: author.to_owned(), is_verdict, is_first_hand, text }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_false_death_is_shown_with_its_first_hand_evidence() {
        let mut evidence = Evidence::default();
        for (author, second, fields) in [
            ("a", 1, r#""change":"suspected","member":"c","why":"silent","via":"here""#),
            ("a", 3, r#""change":"failed","member":"c","why":"expired","via":"here","lag":"1s""#),
            ("b", 2, r#""change":"suspected","member":"c","why":"accused","via":"packet""#),
            ("b", 4, r#""change":"failed","member":"c","why":"declared","via":"packet""#),
            ("b", 4, r#""change":"suspected","member":"a","why":"failed","via":"here""#),
            ("c", 5, r#""message":"refuted","why":"declared","incarnation":2"#),
            ("c", 6, r#""message":"a check has failed""#),
        ] {
            let line =
                format!(r#"{{"timestamp":"2026-01-01T00:00:0{second}Z","fields":{{{fields}}}}}"#);
            evidence.read(author, &line);
        }
        let expected = r#"  c was dead for 2 of the agents:
    2026-01-01T00:00:01.000Z a suspected: silent via="here"
    2026-01-01T00:00:03.000Z a failed: expired via="here" lag="1s"
    2026-01-01T00:00:05.000Z c refuted: declared incarnation=2"#;
        assert_eq!(evidence.false_death("c", |_| true).as_deref(), Some(expected));
        assert_eq!(evidence.false_death("c", |_| false), None);
        assert_eq!(evidence.false_death("a", |_| true), None);
        assert_eq!(evidence.failed_checks, 1);
    }
}
