//! The faults and log lines of a run.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use crate::shared::Millis;

/// The record of a run. Two runs are the same if their traces are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trace {
    /// The simulated time at the end.
    pub time: Duration,
    /// The faults and log lines, each with its time and its host. Only the last 100,000 are kept.
    pub timeline: Vec<String>,
    /// A checksum of all bytes on the network, and of their times.
    pub checksum: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Timeline {
    lines: VecDeque<Line>,
    pub(crate) faults: BTreeMap<&'static str, u64>,
}

#[derive(Debug)]
struct Line {
    at: Millis,
    /// The process that has logged it; `None` for a fault, or the end of one.
    actor: Option<Box<str>>,
    text: String,
}

const MAX_LINES: usize = 100_000;
/// The most faults in a summary, and the most log lines.
const SHOWN: usize = 30;

impl Timeline {
    pub(crate) fn count(&mut self, fault: &'static str) {
        *self.faults.entry(fault).or_default() += 1;
    }

    pub(crate) fn add_action(&mut self, at: Millis, text: &str) {
        self.add(Line { at, actor: None, text: text.to_owned() });
    }

    pub(crate) fn add_log(&mut self, at: Millis, actor: &str, text: String) {
        self.add(Line { at, actor: Some(actor.into()), text });
    }

    fn add(&mut self, line: Line) {
        if self.lines.len() == MAX_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    pub(crate) fn trace(&self, now: Millis, checksum: u32) -> Trace {
        let timeline = self.lines.iter().map(Line::to_string).collect();
        Trace { time: Duration::from_millis(now), timeline, checksum }
    }

    /// Returns the last faults and the last log lines. Each has its own share, because a flood of
    /// log lines must not hide the fault that has caused it.
    pub(crate) fn summary(&self) -> Vec<String> {
        let (mut actions, mut logs) = (0..SHOWN, 0..SHOWN);
        let has_room = |line: &&Line| match line.actor {
            None => actions.next().is_some(),
            Some(_) => logs.next().is_some(),
        };
        let mut lines: Vec<_> =
            self.lines.iter().rev().filter(has_room).map(Line::to_string).collect();
        lines.reverse();
        lines
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actor = self.actor.as_deref().unwrap_or("-->");
        write!(f, "{:>5}.{:03} {actor:<8} ", self.at / 1000, self.at % 1000)?;
        // Log lines can contain text of peers, which must not reach the terminal as commands.
        self.text.chars().try_for_each(|letter| {
            if letter.is_control() {
                write!(f, "{}", letter.escape_default())
            } else {
                write!(f, "{letter}")
            }
        })
    }
}
