use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use mingle::State;
use mingle::sync::lock;
use tokio::sync::Notify;

use super::agents::Agents;
use crate::exit::Failure;
use crate::output::{self, printable};

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// A screen that is redrawn continuously, on a terminal.
    Screen,
    /// Text, line by line.
    Lines,
    /// JSON, line by line.
    Json,
}

/// The progress of the demo. Prints each line, or provides the contents of the screen.
pub(super) struct Progress {
    format: Format,
    start: Instant,
    contents: Mutex<Contents>,
    quit: Arc<Notify>,
}

/// The contents of the screen.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    /// All lines so far.
    pub(super) lines: Vec<Message>,
    /// The names of all agents, in their order.
    pub(super) names: Vec<String>,
    /// The state of each member as seen by each agent. `None` for an agent that is stopped.
    pub(super) views: Vec<Option<Vec<Option<State>>>>,
}

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) at: Duration,
    pub(super) text: String,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Step,
    Detail,
}

impl Progress {
    pub(super) fn new(format: Format) -> Self {
        let (start, contents) = (Instant::now(), Mutex::default());
        Self { format, start, contents, quit: Arc::new(Notify::new()) }
    }

    /// Returns a notification for when the user quits.
    pub(super) fn quit(&self) -> Arc<Notify> {
        Arc::clone(&self.quit)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Adds the heading of a step.
    pub(super) fn step(&self, text: &str) -> Result<(), Failure> {
        self.add(text, Kind::Step)
    }

    /// Adds a result below the current step. The text may contain names only if they are escaped or
    /// were chosen by this program.
    pub(super) fn detail(&self, text: &str) -> Result<(), Failure> {
        self.add(text, Kind::Detail)
    }

    fn add(&self, text: &str, kind: Kind) -> Result<(), Failure> {
        let line = Message { at: self.elapsed(), text: printable(text), kind };
        let text_line = self.format_line(&line);
        self.contents().lines.push(line);
        match self.format {
            Format::Screen => {}
            Format::Lines | Format::Json => {
                if output::write(&text_line)? == output::Reader::Gone {
                    self.quit.notify_one();
                }
            }
        }
        Ok(())
    }

    /// Prints all lines so far.
    pub(super) fn print_all(&self) -> Result<(), Failure> {
        let lines = self.contents().lines.clone();
        output::print(&lines.iter().map(|line| self.format_line(line)).collect::<String>())
    }

    fn format_line(&self, line: &Message) -> String {
        let Message { at, text, kind } = line;
        let seconds = at.as_secs_f64();
        match (self.format, kind) {
            (Format::Json, kind) => {
                let kind = if *kind == Kind::Step { "act" } else { "fact" };
                let at = (seconds * 1000.0).round();
                output::json_line(&serde_json::json!({ "at_ms": at, "kind": kind, "text": text }))
            }
            (Format::Lines | Format::Screen, Kind::Step) => format!("\n{seconds:7.2} s  {text}\n"),
            (Format::Lines | Format::Screen, Kind::Detail) => format!("{:11}- {text}\n", ""),
        }
    }

    /// Updates how each agent sees each member.
    pub(super) fn update_views(&self, agents: &Agents) {
        // The cost grows with the square of the agents, and only the screen shows the result.
        if self.format != Format::Screen {
            return;
        }
        let names: Vec<_> = agents.list.iter().map(|agent| agent.name.clone()).collect();
        let views = agents.list.iter().map(|agent| {
            let cluster = &agent.live.as_ref()?.cluster;
            let state = |name| cluster.member(name).map(|member| member.state);
            Some(names.iter().map(|name| state(name)).collect())
        });
        let views = views.collect();
        let mut contents = self.contents();
        (contents.names, contents.views) = (names, views);
    }

    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        lock(&self.contents)
    }
}
