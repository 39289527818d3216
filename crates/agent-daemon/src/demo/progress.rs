use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use mingle::State;
use mingle::sync::lock;
use tokio::sync::Notify;

use super::agents::Agents;
use super::wait::POLL_INTERVAL;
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
    /// The time by which the viewer has read all lines. `None` if the demo waits for no viewer.
    read_by: Option<Mutex<Instant>>,
    quit: Arc<Notify>,
}

/// The time that a viewer gets for each character: about 400 words a minute.
const READING_TIME: Duration = Duration::from_millis(25);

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

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Step,
    /// A command, without the prompt that precedes it in the text.
    Command(String),
    Detail,
}

impl Progress {
    pub(super) fn new(format: Format, is_paced: bool) -> Self {
        let (start, contents) = (Instant::now(), Mutex::default());
        let read_by = is_paced.then(|| Mutex::new(start));
        Self { format, start, contents, read_by, quit: Arc::new(Notify::new()) }
    }

    /// Returns a notification for when the user quits.
    pub(super) fn quit(&self) -> Arc<Notify> {
        Arc::clone(&self.quit)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Adds the heading of a step, once the viewer has read the previous step.
    pub(super) async fn step(&self, text: &str) -> Result<(), Failure> {
        self.pause().await;
        self.add(text, Kind::Step)
    }

    /// Adds the command that a user would type on `machine` for what the demo does next.
    pub(super) async fn command(&self, machine: &str, command: &str) -> Result<(), Failure> {
        self.pause().await;
        self.add(&format!("{machine}$ {command}"), Kind::Command(command.to_owned()))
    }

    /// Waits until the viewer has read all lines.
    pub(super) async fn pause(&self) {
        while self.has_unread_lines(Instant::now()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Ends the current pause.
    pub(super) fn skip(&self) {
        if let Some(read_by) = &self.read_by {
            *lock(read_by) = Instant::now();
        }
    }

    fn has_unread_lines(&self, now: Instant) -> bool {
        self.read_by.as_ref().is_some_and(|read_by| now < *lock(read_by))
    }

    /// Adds a result below the current step. The text may contain names only if they are escaped or
    /// were chosen by this program.
    pub(super) fn detail(&self, text: &str) -> Result<(), Failure> {
        self.add(text, Kind::Detail)
    }

    fn add(&self, text: &str, kind: Kind) -> Result<(), Failure> {
        let line = Message { at: self.elapsed(), text: printable(text), kind };
        if let Some(read_by) = &self.read_by {
            let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
            let mut read_by = lock(read_by);
            *read_by = Instant::now().max(*read_by) + READING_TIME * length;
        }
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
                let name = if *kind == Kind::Step { "act" } else { "fact" };
                let at = (seconds * 1000.0).round();
                let mut json = serde_json::json!({ "at_ms": at, "kind": name, "text": text });
                if let Kind::Command(command) = kind {
                    json["command"] = command.as_str().into();
                }
                output::json_line(&json)
            }
            (Format::Lines | Format::Screen, Kind::Command(_)) => format!("{:11}{text}\n", ""),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_viewer_gets_time_to_read_and_can_skip_it() {
        let line = "x".repeat(100);
        let [paced, scripted] =
            [true, false].map(|is_paced| Progress::new(Format::Screen, is_paced));
        let start = Instant::now();
        for progress in [&paced, &paced, &scripted] {
            progress.detail(&line).unwrap();
        }
        assert!(!scripted.has_unread_lines(start));
        assert!(paced.has_unread_lines(start + READING_TIME * 199), "the times of lines add up");
        assert!(!paced.has_unread_lines(Instant::now() + READING_TIME * 200));
        paced.skip();
        assert!(!paced.has_unread_lines(Instant::now()));
    }
}
