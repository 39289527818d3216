//! Follows a stream of events, and with `--reconnect` the streams after it.

use std::io::Write;
use std::time::Duration;

use super::Client;
use super::streams::Events;
use crate::api::{GapEvent, StreamEvent};
use crate::exit::Failure;
use crate::output::{self, Reader};
use crate::secrets;
use crate::settings::reconnect::ReconnectArgs;

/// The events of a path, until the agent stops. A client that reconnects never reaches their end.
pub(crate) struct Follow {
    client: Client,
    path: String,
    state: State,
    /// `true` once a stream has been open, so that the next one begins with a gap.
    has_connected: bool,
    /// The outage that [`Follow::news`] has returned last, until an event comes.
    outage: Option<String>,
}

enum State {
    New,
    Open(Box<Events>),
    Lost,
}

/// One step of a [`Follow`].
pub(crate) enum Step {
    Event(StreamEvent),
    /// There is no stream for this reason, and the next step tries again.
    Outage(Failure),
}

impl Step {
    fn event_or_warn(self) -> Option<StreamEvent> {
        match self {
            Self::Event(event) => Some(event),
            Self::Outage(why) => {
                let sentence = secrets::hide(why.sentence());
                let _ = writeln!(std::io::stderr(), "warning: {sentence}; reconnecting");
                None
            }
        }
    }
}

/// The pause before each further attempt to connect.
const RETRY: Duration = Duration::from_millis(500);

impl Client {
    /// Makes [`Client::follow`] and [`Client::print_events`] obey `--reconnect`.
    pub(crate) fn reconnecting(self, args: &ReconnectArgs) -> Self {
        Self { reconnects: args.reconnect, ..self }
    }

    /// Follows the events of a path. The first step connects.
    pub(crate) fn follow(&self, path: &str) -> Follow {
        let (client, path) = (self.clone(), path.to_owned());
        Follow { client, path, state: State::New, has_connected: false, outage: None }
    }

    /// Prints the text for each event of a path, until they end or stdout is closed.
    pub(crate) fn print_events(
        &self,
        path: &str,
        mut text: impl FnMut(StreamEvent) -> Option<String>,
    ) -> Result<(), Failure> {
        self.print_steps(path, |step| step.event_or_warn().and_then(&mut text))
    }

    /// Prints like [`Client::print_events`], and leaves outages to `text` too.
    pub(crate) fn print_steps(
        &self,
        path: &str,
        mut text: impl FnMut(Step) -> Option<String>,
    ) -> Result<(), Failure> {
        let mut steps = self.follow(path);
        while let Some(step) = steps.news()? {
            if let Some(text) = text(step)
                && output::write(&text)? == Reader::Gone
            {
                break;
            }
        }
        Ok(())
    }
}

impl Iterator for Follow {
    type Item = Result<Step, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let failure = match self.event() {
            Ok(StreamEvent::End) if self.client.reconnects => {
                Failure::Unreachable(format!("the agent at {} has stopped", self.source().target))
            }
            Ok(StreamEvent::End) => return None,
            Ok(event) => return Some(Ok(Step::Event(event))),
            Err(failure) => failure,
        };
        self.state = State::Lost;
        let may_pass =
            matches!(failure, Failure::Unreachable(_) | Failure::Refused { status: 503 | 504, .. });
        let retries = may_pass && self.client.reconnects;
        Some(if retries { Ok(Step::Outage(failure)) } else { Err(failure) })
    }
}

impl Follow {
    /// Waits for the next event, and warns of outages on stderr. Returns `None` at the end, and if
    /// stdout is closed.
    pub(crate) fn wait(&mut self) -> Result<Option<StreamEvent>, Failure> {
        while let Some(step) = self.news()? {
            if let Some(event) = step.event_or_warn() {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    /// Returns the next step that does not repeat an outage.
    fn news(&mut self) -> Result<Option<Step>, Failure> {
        // There is about one step a second, so this soon notices a closed pipe.
        while let Some(step) = self.next().filter(|_| output::reader() == Reader::There) {
            let step = step?;
            let outage = match &step {
                Step::Event(_) => None,
                Step::Outage(why) => Some(why.sentence().to_owned()),
            };
            if outage.is_none() || outage != self.outage {
                self.outage = outage;
                return Ok(Some(step));
            }
        }
        Ok(None)
    }

    /// Returns the client for the agent that sends the events.
    fn source(&self) -> &Client {
        if let State::Open(events) = &self.state { &events.client } else { &self.client }
    }

    fn event(&mut self) -> Result<StreamEvent, Failure> {
        match &mut self.state {
            State::Open(events) => {
                return events.next().unwrap_or_else(|| Err(events.client.lost()));
            }
            State::New => {}
            State::Lost => {
                std::thread::sleep(RETRY);
                // A stream also ends when the token is replaced.
                self.client.read_token()?;
            }
        }
        self.state = State::Open(Box::new(self.client.get_events(&self.path)?));
        if std::mem::replace(&mut self.has_connected, true) {
            return Ok(StreamEvent::Gap(GapEvent::RECONNECTED));
        }
        self.event()
    }
}

/// Returns the line of text for a gap.
pub(crate) fn gap_line(gap: GapEvent) -> String {
    format!("({gap})\n")
}

/// Returns the line of JSON for a gap.
pub(crate) fn gap_json(gap: GapEvent) -> String {
    output::json_line(&serde_json::json!({ "gap": gap }))
}
