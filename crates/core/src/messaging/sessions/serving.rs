//! The listener's side of a session: one stream with all calls of a member.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use mingle_messaging::{Answer, Event, Incoming};
use mingle_wire::messaging::{Body, Outcome, Purpose, frames};

use super::SETTLED;
use super::frames::{Ended, FrameStream};
use super::in_flight::Caller;
use super::reply::{IncomingRequest, ReplyTo};
use super::served::Served;
use crate::host::runtime::timeout;
use crate::messaging::Messaging;
use crate::messaging::payload::Payload;
use crate::messaging::publishing::topics::TopicMessage;
use crate::messaging::record_streams::records::Records;
use crate::sync::lock;

/// The most records to write and to read before other tasks have their turn.
const ROUNDS: usize = 32;
/// The time after which a session without calls is closed.
const IDLE: Duration = Duration::from_secs(120);
/// The most answers that wait to be sent before the session stops reading requests.
const MAX_UNSENT: usize = 4096;

/// An open session of a peer.
pub(crate) struct Serving {
    frames: FrameStream,
    peer: Peer,
    /// Set when the peer sends something.
    is_used: bool,
    output: Output,
}

/// The state of this node's direction of the stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Open,
    Closing,
    Closed,
}

struct Peer {
    name: Arc<str>,
    messaging: Arc<Messaging>,
    session: Arc<Served>,
}

impl Serving {
    pub(crate) fn new(records: Records, messaging: Arc<Messaging>, name: Arc<str>) -> Self {
        let advertised = messaging.shared.published.live_member(&name).map(|it| it.address().ip());
        let home = advertised.filter(|ip| *ip == records.peer.ip().to_canonical());
        let caller = Caller { name: Arc::clone(&name), home };
        let frames = FrameStream::new(records, Arc::clone(&messaging.shared));
        let peer = Peer { name, messaging, session: Arc::default() };
        peer.messaging.in_flight.add(caller, &peer.session);
        Self { frames, peer, is_used: false, output: Output::Open }
    }

    pub(crate) async fn run(mut self) {
        loop {
            self.is_used = false;
            let ended = timeout(IDLE, poll_fn(|context| self.poll(context))).await;
            let has_calls = || lock(&self.peer.session.0).responder.has_calls();
            // The peer closes an unused session much earlier, unless its machine is gone.
            if ended.is_ok() || (!self.is_used && !has_calls()) {
                break;
            }
        }
        self.peer.session.cancel(None);
    }

    /// Sends and receives as much as is possible now. Ready when the session has ended.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.output != Output::Open {
            return self.poll_close(context);
        }
        for _ in 0..ROUNDS {
            let (mut is_behind, waker) = (false, context.waker().clone());
            let sent = self.frames.send(context, |body| {
                let mut state = lock(&self.peer.session.0);
                if !state.task.as_ref().is_some_and(|task| task.will_wake(&waker)) {
                    state.task = Some(waker);
                }
                if let Some(body) = body {
                    state.responder.write(body);
                }
                is_behind = state.responder.unsent_answers() >= MAX_UNSENT;
                if state.is_finished() {
                    self.output = Output::Closing;
                }
            });
            let Ok(sent) = sent else { return Poll::Ready(()) };
            if self.output == Output::Closing {
                return self.poll_close(context);
            }
            if is_behind {
                if sent.is_empty() {
                    return Poll::Pending;
                }
                continue;
            }
            let peer = &self.peer;
            match self.frames.poll_receive(context, |record| peer.take_frames(record)) {
                Poll::Ready(Ok(())) => self.is_used = true,
                Poll::Ready(Err(Ended)) => return Poll::Ready(()),
                Poll::Pending if sent.is_full() => {}
                Poll::Pending => return Poll::Pending,
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Waits until the peer closes the stream in turn, which proves that it has read every response.
    /// A completed write only proves that they are in a buffer, which may not outlive the process.
    fn poll_close(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.output == Output::Closing {
            match self.frames.poll_shutdown(context) {
                Poll::Ready(Ok(())) => self.output = Output::Closed,
                Poll::Ready(Err(Ended)) => return Poll::Ready(()),
                Poll::Pending => {}
            }
        }
        if ready!(self.frames.poll_receive(context, |_| true)).is_err() {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.messaging.in_flight.remove(&self.session);
    }
}

impl Peer {
    /// Processes the frames of a record. Returns `false` if the peer broke the protocol.
    fn take_frames(&self, record: &[u8]) -> bool {
        let now = self.messaging.shared.clock.now();
        let mut events = Vec::new();
        let is_valid = {
            let mut state = lock(&self.session.0);
            frames(record).all(|frame| {
                let handled = frame.map_err(Into::into);
                let handled = handled.and_then(|frame| state.responder.handle(now, frame));
                handled.is_ok_and(|event| {
                    events.extend(event);
                    true
                })
            })
        };
        events.into_iter().for_each(|event| self.on_event(event));
        is_valid
    }

    fn on_event(&self, event: Event) {
        match event {
            Event::Announced { id, name, purpose, .. } => {
                let is_request = purpose == Purpose::Request;
                if is_request && self.messaging.requests.get(&name).is_none() {
                    self.session.answer(id, Answer::empty(Outcome::NoSubscriber));
                }
            }
            Event::Called(Incoming { id, name, .. })
                if *name == *SETTLED && !self.messaging.sessions.awaits(&self.name) =>
            {
                self.session.answer(id, Answer::empty(Outcome::Done));
            }
            Event::Called(incoming) => self.deliver(incoming),
            Event::Cancelled { id } => self.session.cancel(Some(id)),
        }
    }

    fn deliver(&self, incoming: Incoming) {
        let Incoming { id, name, purpose, deadline, body, payload } = incoming;
        let Body { plain, codec, .. } = body;
        let payload = Payload { codec, plain, bytes: Bytes::from(payload) };
        let reply = ReplyTo::remote(Arc::clone(&self.session), id);
        match purpose {
            Purpose::Request => {
                let request =
                    IncomingRequest { from: Arc::clone(&self.name), deadline, payload, reply };
                // Without a subscriber, dropping the request tells the caller.
                if let Some(queue) = self.messaging.requests.get(&name) {
                    queue.push(request);
                }
            }
            _ => {
                let message = TopicMessage { from: Arc::clone(&self.name), payload };
                self.messaging.topics.deliver(&name, message, Some(reply));
            }
        }
    }
}
