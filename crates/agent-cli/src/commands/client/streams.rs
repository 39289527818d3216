//! Responses that are read while they arrive: server-sent events, and long lists.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read};
use std::marker::PhantomData;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use serde::de::{self, DeserializeOwned, SeqAccess, Visitor};
use serde::{Deserializer, Serialize};
use ureq::http::{Method, Response};
use ureq::{Body, BodyReader, Error, RequestBuilder};

use super::{Accepted, Client};
use crate::api::StreamEvent;
use crate::exit::Failure;
use crate::output::Reader;

/// The longest time without a byte of a stream. An agent sends at least one event a second.
const SILENCE: Duration = Duration::from_secs(10);

impl Client {
    /// Sends a GET request, and returns the events of its response as they arrive.
    pub(super) fn get_events(&self, path: &str) -> Result<Events, Failure> {
        self.get_endless(path).map(events)
    }

    fn get_endless(&self, path: &str) -> Result<Accepted, Failure> {
        self.call((Method::GET, path), |it| {
            it.send(|| it.endless(it.http.get(it.url(path))), |request| request.call())
        })
    }

    /// Sends a POST request, and returns the events of its response as they arrive.
    pub(crate) fn post_for_events(
        &self,
        path: &str,
        body: impl Serialize,
    ) -> Result<Events, Failure> {
        let accepted = self.call((Method::POST, path), |it| {
            it.send(|| it.endless(it.http.post(it.url(path))), |request| request.send_json(&body))
        });
        accepted.map(events)
    }

    /// Passes each item of a JSON list to `take` as it arrives, until the reader of stdout is gone.
    pub(crate) fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        take: impl FnMut(T) -> Result<Reader, Failure>,
    ) -> Result<(), Failure> {
        let (client, response) = self.get_endless(path)?;
        let mut stopped = None;
        let items = Items { take, stopped: &mut stopped, item: PhantomData };
        let read = serde_json::Deserializer::from_reader(reader(response)).deserialize_seq(items);
        stopped.unwrap_or_else(|| {
            read.map_err(|error| match error {
                _ if error.is_io() => client.broken(&error.into()),
                _ if error.is_eof() => client.lost(),
                _ => client.not_an_agent(),
            })
        })
    }

    /// Limits each pause of a response instead of the whole.
    fn endless<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let pause = Some(self.pause());
        let config = request.config().timeout_global(self.left());
        let config = config.timeout_connect(self.connect_within.or(pause));
        config.timeout_per_write(pause).timeout_per_read(pause).build()
    }

    /// Returns the timeout for one step of a stream. [`RetryingReader`] allows two of them.
    pub(super) fn pause(&self) -> Duration {
        self.timeout.min(SILENCE) / 2
    }

    /// Returns the error for a response that could not be read to its end.
    fn broken(&self, error: &io::Error) -> Failure {
        self.avoid();
        match timeout_of(error) {
            Some(Error::Timeout(ureq::Timeout::PerRead)) => Failure::Unreachable(format!(
                "the agent at {} sent nothing for {:?}: it hangs, or the network is down",
                self.target,
                2 * self.pause()
            )),
            Some(timeout) => self.unreachable(timeout),
            None => self.lost(),
        }
    }
}

fn events((client, response): Accepted) -> Events {
    Events { lines: reader(response), client }
}

fn reader(response: Response<Body>) -> BufReader<RetryingReader> {
    BufReader::new(RetryingReader(response.into_body().into_reader()))
}

fn timeout_of(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref().filter(|error| matches!(error, Error::Timeout(_)))
}

/// Reads once more after a timeout. The first one may be the fault of this process: after Ctrl-Z,
/// the time is over although data is waiting.
struct RetryingReader(BodyReader<'static>);

impl Read for RetryingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer) {
            Err(error) if timeout_of(&error).is_some() => self.0.read(buffer),
            result => result,
        }
    }
}

/// Parses server-sent events in the form that agents send: with one line of data each.
pub(crate) struct Events {
    lines: BufReader<RetryingReader>,
    /// The client for the agent that sends them.
    pub(super) client: Client,
}

/// The longest line of an event, in bytes.
const MAX_LINE: u64 = 16 << 20;
/// The longest line of an event that grows with the number of members. 100,000 members with long
/// names and full tags take half of this.
const MAX_LINE_OF_ALL: u64 = 256 << 20;

fn max_line(kind: &str) -> u64 {
    if matches!(kind, "snapshot" | "rtts" | "services" | "instances") {
        MAX_LINE_OF_ALL
    } else {
        MAX_LINE
    }
}

impl Iterator for Events {
    type Item = Result<StreamEvent, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut kind = String::new();
        let mut line = String::new();
        loop {
            line.clear();
            let most = max_line(&kind);
            let read = match self.lines.by_ref().take(most).read_line(&mut line) {
                Ok(read) => read,
                Err(error) => return Some(Err(self.client.broken(&error))),
            };
            if !line.ends_with('\n') {
                return (read as u64 == most).then(|| {
                    Err(Failure::Unreachable(format!(
                        "the server sent a line of more than {most} bytes, so it is not a mingle \
                         agent: set the agent's address with --http or MINGLE_HTTP"
                    )))
                });
            }
            if let Some(text) = line.strip_prefix("event: ") {
                text.trim_end().clone_into(&mut kind);
            } else if let Some(data) = line.strip_prefix("data: ") {
                let invalid = |_| {
                    Failure::Unreachable(format!(
                        "the agent sent an invalid event ({kind}): compare the versions of the \
                         agent and of this command"
                    ))
                };
                return Some(StreamEvent::parse(&kind, data).map_err(invalid));
            }
        }
    }
}

/// Reads a stream on a thread, up to its first error, so that a slow consumer does not delay it.
pub(crate) fn read_ahead<T: Send + 'static>(
    items: impl Iterator<Item = Result<T, Failure>> + Send + 'static,
) -> Receiver<Result<T, Failure>> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        for item in items {
            let has_failed = item.is_err();
            if sender.send(item).is_err() || has_failed {
                return;
            }
        }
    });
    receiver
}

/// Visits the items of a list without storing them.
struct Items<'a, T, F> {
    take: F,
    /// The result, if `take` has ended the reading.
    stopped: &'a mut Option<Result<(), Failure>>,
    item: PhantomData<T>,
}

impl<'de, T, F> Visitor<'de> for Items<'_, T, F>
where
    T: DeserializeOwned,
    F: FnMut(T) -> Result<Reader, Failure>,
{
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while let Some(item) = list.next_element()? {
            let taken = (self.take)(item);
            if taken != Ok(Reader::There) {
                *self.stopped = Some(taken.map(drop));
                return Err(de::Error::custom("the rest of the list is not needed"));
            }
        }
        Ok(())
    }
}
