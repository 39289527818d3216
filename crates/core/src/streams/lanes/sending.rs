//! The dialer's side of a lane, a task that dials when there are messages to send.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use mingle_proto::{ExchangeEnd, RequestError};
use mingle_wire::{
    DecodeError, MAX_NAME, Polled, SeqNo, Side, StreamError, StreamMessage, memberlist,
};
use tokio::io::{AsyncWrite as _, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::info_span;

use super::{Delivery, DeliverySender, FIRST, KEEPS, Outgoing, Peer, REFUSED, Streams};
use crate::error::SendError;
use crate::host::runtime::{sleep, timeout};
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::{MAX_DIRECT, MESSAGES, Open, Outcome, ReadError, connect};
use crate::streams::routing;
use crate::transport::{AnyStream, AnyTransport};
use crate::user_messages::Recipient;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::lanes::sending";

/// The time after which an idle lane ends.
const IDLE: Duration = Duration::from_secs(15);
/// The interval between checks for missing acks and for idleness.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most bytes to buffer for writing. Further messages wait.
const MAX_OUT: usize = 64 << 10;
/// The longest ack in bytes, including its envelope.
const LONGEST_ACK: usize = 1024;

/// Sends messages to a node until the lane is idle. Each must be acknowledged in time.
pub(crate) async fn run(
    transport: &AnyTransport,
    shared: &Arc<Shared>,
    to: Recipient,
    mut peer: Peer,
    mut queue: mpsc::Receiver<Outgoing>,
) {
    let within = peer.within;
    while let Some(Outgoing { payload, reply }) = next(&mut queue).await {
        let passed = timeout(within, pass(transport, shared, &mut peer, payload)).await;
        let passed = passed.unwrap_or_else(|_| {
            shared.traffic.tallies.count(Tally::StreamsTimedOut);
            Err(failed(peer.address, ExchangeEnd::TimedOut))
        });
        match passed {
            Ok((passed, stream)) => {
                answer(reply, Ok(passed));
                if let Some(OpenLane { open, _slot }) = stream {
                    Sending::new(open, within).run(&mut queue, peer.name.as_deref()).await;
                    peer.proven_until = None;
                }
            }
            Err(error) => {
                peer.proven_until = None;
                if would_fail_again(&error) {
                    fail_waiting(&mut queue, &error);
                }
                answer(reply, Err(error));
                // The member may run another version now. Later messages get a new lane, which
                // checks that.
                queue.close();
            }
        }
    }
    drop(queue);
    shared.traffic.lanes.remove(&to);
}

/// Fails all waiting messages, because each of them would run into the same error.
fn fail_waiting(queue: &mut mpsc::Receiver<Outgoing>, error: &SendError) {
    while let Ok(outgoing) = queue.try_recv() {
        answer(outgoing.reply, Err(error.clone()));
    }
}

const fn would_fail_again(error: &SendError) -> bool {
    match error {
        SendError::OtherNode { .. } => true,
        SendError::Request(RequestError::Exchange { end, .. }) => {
            matches!(end, ExchangeEnd::Unreachable | ExchangeEnd::TimedOut)
        }
        SendError::Request(_) | SendError::Stopped | SendError::NotSaved(_) => false,
    }
}

/// Returns the next message. If the lane is idle, closes it and returns `None`.
async fn next(queue: &mut mpsc::Receiver<Outgoing>) -> Option<Outgoing> {
    match timeout(IDLE, queue.recv()).await {
        Ok(outgoing) => outgoing,
        Err(_) => {
            queue.close();
            queue.recv().await
        }
    }
}

/// Sends the result to the caller, which may be gone.
fn answer(reply: DeliverySender, end: Result<Delivery, SendError>) {
    let _ = reply.send(end);
}

/// Returns the error for messages whose exchange ended like this.
pub(super) fn failed(to: SocketAddr, end: ExchangeEnd) -> SendError {
    RequestError::Exchange { to, end }.into()
}

/// Counts a broken stream, and returns the error for its messages.
pub(super) fn broken(open: &Open, error: &io::Error) -> SendError {
    ended(open.peer, &open.broken(error))
}

/// Counts the reason why no answer arrived, and returns the error for the message.
pub(super) async fn unanswered(open: &mut Open, why: ReadError) -> SendError {
    let outcome = open.on_read_error(why).await;
    ended(open.peer, &outcome)
}

fn ended(to: SocketAddr, outcome: &Outcome) -> SendError {
    match outcome {
        Outcome::Ended(end, _) => failed(to, *end),
        Outcome::Message { .. } => failed(to, ExchangeEnd::Broken),
    }
}

/// A stream that the peer keeps open, and its slot.
struct OpenLane {
    open: Open,
    _slot: OwnedSemaphorePermit,
}

/// Sends the first message on a new stream, which stays open if both sides have a free slot. If the
/// peer accepts one message on each stream, the node has to send it.
async fn pass(
    transport: &AnyTransport,
    shared: &Arc<Shared>,
    peer: &mut Peer,
    payload: Vec<u8>,
) -> Result<(Delivery, Option<OpenLane>), SendError> {
    peer.identify(transport, shared).await?;
    if peer.streams == Streams::Single {
        return Ok((Delivery::Verified { payload, to: peer.address }, None));
    }
    let slot = Arc::clone(&shared.traffic.limits.our_lanes).try_acquire_owned().ok();
    let _turn =
        if slot.is_none() { Some(shared.traffic.limits.calls.acquire().await) } else { None };
    let (open, keeps) = begin(transport, shared, peer, &payload).await?;
    let lane = slot.filter(|_| keeps).map(|slot| OpenLane { open, _slot: slot });
    Ok((Delivery::Acknowledged, lane))
}

/// Dials, and sends the first message. Returns whether the peer keeps the stream open.
async fn begin(
    transport: &AnyTransport,
    shared: &Arc<Shared>,
    peer: &Peer,
    payload: &[u8],
) -> Result<(Open, bool), SendError> {
    let to = peer.address;
    let member = peer.name.as_ref().and_then(|name| shared.published.live_member(name));
    let Some(member) = &member.filter(|it| it.address() == to) else {
        let stream = connect(transport, shared, to).await.map_err(|(end, _)| failed(to, end))?;
        return send_first(stream, shared, peer, payload).await;
    };
    let attempt = |relay: Option<Arc<str>>| async move {
        Ok((routing::connect(shared, member, relay.as_deref()).await?, relay))
    };
    let (stream, relay) =
        Box::pin(routing::follow(shared, member, attempt)).await.map_err(|_| {
            shared.traffic.tallies.count(Tally::DialsFailed);
            failed(to, ExchangeEnd::Unreachable)
        })?;
    // A stream whose way has changed may still work, so its message gets a moment.
    let lost = async {
        routing::rerouted(shared, member, relay.as_ref()).await;
        sleep(CHECK_INTERVAL + member.round_trips.measured_allowance()).await;
    };
    tokio::select! {
        biased;
        result = Box::pin(send_first(stream, shared, peer, payload)) => result,
        () = lost => Err(failed(to, ExchangeEnd::Broken)),
    }
}

async fn send_first(
    stream: AnyStream,
    shared: &Arc<Shared>,
    peer: &Peer,
    payload: &[u8],
) -> Result<(Open, bool), SendError> {
    let to = peer.address;
    let side = "dialled";
    let span =
        info_span!(target: TARGET, "exchange", peer = %to, side, content = MESSAGES, error = Empty);
    let mut open = Open::new(stream, to, Side::Dialer, Arc::clone(shared), None, span);
    let mut message = Vec::new();
    peer.encode_first(payload, &shared.published.name, &mut message);
    if let Err(error) = open.write(&message).await {
        return Err(broken(&open, &error));
    }
    drop(message);
    let body = match open.read_message().await {
        Ok(body) => body,
        // The peer closed the stream without an answer.
        Err(ReadError::Closed) => return Err(broken(&open, &io::ErrorKind::UnexpectedEof.into())),
        Err(why) => return Err(unanswered(&mut open, why).await),
    };
    open.free_buffers();
    open.permit = None;
    match memberlist::decode_stream(&body) {
        Ok(StreamMessage::Ack(ack)) if ack.seq == FIRST => {
            shared.traffic.tallies.count(Tally::LaneMessagesOut);
            Ok((open, ack.payload == KEEPS))
        }
        Ok(StreamMessage::Ack(ack)) if ack.seq == REFUSED => {
            let found = str::from_utf8(ack.payload).ok().filter(|name| name.len() <= MAX_NAME);
            Err(peer.other_node(found))
        }
        Ok(_) | Err(_) => {
            shared.traffic.tallies.count(Tally::StreamMessagesRefused);
            Err(failed(to, ExchangeEnd::Broken))
        }
    }
}

/// A lane with an open stream.
struct Sending {
    open: Open,
    within: Duration,
    /// The number of the next message.
    next: SeqNo,
    /// Messages without an ack, in order. The last one has the number before `next`.
    waiting: VecDeque<Unacknowledged>,
    /// A buffer to encode a message.
    message: Vec<u8>,
    /// A large message that another thread is sealing. Later messages wait for it.
    large: Option<Pin<Box<dyn Future<Output = Vec<u8>> + Send>>>,
    /// Sealed messages. The first `written` bytes of them have been sent.
    out: Vec<u8>,
    written: usize,
    /// The time of the last message.
    busy: Instant,
    /// Set when no further messages will come.
    is_ending: bool,
}

/// A message without an ack, and the deadline for it.
struct Unacknowledged {
    reply: DeliverySender,
    due: Instant,
}

impl Sending {
    fn new(open: Open, within: Duration) -> Self {
        Self {
            open,
            within,
            next: SeqNo(FIRST.0 + 1),
            waiting: VecDeque::new(),
            message: Vec::new(),
            large: None,
            out: Vec::new(),
            written: 0,
            busy: Instant::now(),
            is_ending: false,
        }
    }

    /// Sends messages until the stream breaks or is idle.
    async fn run(mut self, queue: &mut mpsc::Receiver<Outgoing>, name: Option<&str>) {
        let (shared, name) = (Arc::clone(&self.open.shared), name.unwrap_or_default());
        let relay = || shared.traffic.routes.connections(name).relay().cloned();
        let first_relay = relay();
        let end = loop {
            if let Ok(end) = timeout(CHECK_INTERVAL, poll_fn(|cx| self.poll(cx, queue))).await {
                break end;
            }
            let now = Instant::now();
            if self.waiting.front().is_some_and(|first| first.due <= now) {
                self.open.shared.traffic.tallies.count(Tally::StreamsTimedOut);
                break failed(self.open.peer, ExchangeEnd::TimedOut);
            }
            let is_late = |first: &Unacknowledged| first.due + CHECK_INTERVAL <= now + self.within;
            let is_late = self.waiting.front().is_some_and(is_late);
            if relay() != first_relay && (is_late || self.waiting.is_empty()) {
                break failed(self.open.peer, ExchangeEnd::Broken);
            }
            if let Some(member) = shared.published.live_member(name).filter(|_| is_late) {
                shared.traffic.routes.doubt(&member);
            }
            if self.waiting.is_empty() && now.duration_since(self.busy) >= IDLE {
                // Messages that are already in the channel are still sent.
                queue.close();
            }
        };
        for waiting in self.waiting {
            answer(waiting.reply, Err(end.clone()));
        }
        // The stream is no longer needed, so errors do not matter.
        let _ = timeout(self.within, self.open.stream.shutdown()).await;
    }

    /// Sends and receives as much as is possible now. Ready when the stream has ended.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        queue: &mut mpsc::Receiver<Outgoing>,
    ) -> Poll<SendError> {
        loop {
            self.take_queued(cx, queue);
            if self.is_ending && self.waiting.is_empty() {
                return Poll::Ready(failed(self.open.peer, ExchangeEnd::Closed));
            }
            let wrote = match self.poll_write(cx) {
                Poll::Ready(Err(error)) => return Poll::Ready(broken(&self.open, &error)),
                Poll::Ready(Ok(())) => true,
                Poll::Pending => false,
            };
            match self.open.poll_read(cx) {
                Poll::Ready(Err(error)) => return Poll::Ready(broken(&self.open, &error)),
                Poll::Ready(Ok(0)) => return Poll::Ready(self.closed()),
                Poll::Ready(Ok(_)) => {
                    if let Err(error) = self.take_acks() {
                        self.open.shared.traffic.refused_stream(self.open.peer, error);
                        return Poll::Ready(failed(self.open.peer, ExchangeEnd::Broken));
                    }
                }
                Poll::Pending if wrote => {}
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn take_queued(&mut self, cx: &mut Context<'_>, queue: &mut mpsc::Receiver<Outgoing>) {
        self.open.sealing = self.open.shared.traffic.sealer.current();
        let now = Instant::now();
        loop {
            if let Some(large) = &mut self.large {
                let Poll::Ready(sealed) = large.as_mut().poll(cx) else { return };
                self.out.extend(sealed);
                self.large = None;
            }
            if self.is_ending || self.out.len() >= MAX_OUT {
                return;
            }
            let outgoing = match queue.poll_recv(cx) {
                Poll::Ready(Some(outgoing)) => outgoing,
                Poll::Ready(None) => return self.is_ending = true,
                Poll::Pending => return,
            };
            let number = self.next;
            self.next = SeqNo(number.0.wrapping_add(1));
            self.message.clear();
            let numbered = StreamMessage::Numbered { number, payload: &outgoing.payload };
            numbered.encode(&mut self.message);
            if self.message.len() <= MAX_DIRECT {
                self.open.seal(&self.message, &mut self.out);
            } else {
                let message = std::mem::take(&mut self.message);
                self.large = Some(Box::pin(self.open.seal_on_thread(message)));
            }
            self.waiting
                .push_back(Unacknowledged { reply: outgoing.reply, due: now + self.within });
            self.busy = now;
        }
    }

    /// Writes as much as the stream accepts. Pending also if there is nothing to write.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let rest = self.out.get(self.written..).unwrap_or_default();
        if rest.is_empty() {
            return Poll::Pending;
        }
        match std::task::ready!(Pin::new(&mut self.open.stream).poll_write(cx, rest))? {
            0 => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            length => {
                self.open.shared.traffic.tallies.add(Tally::StreamBytesOut, length);
                self.written += length;
                if self.written == self.out.len() {
                    self.out.clear();
                    self.out.shrink_to(MAX_OUT);
                    self.written = 0;
                }
                Poll::Ready(Ok(()))
            }
        }
    }

    /// Processes acks, and informs the callers whose messages have arrived.
    fn take_acks(&mut self) -> Result<(), StreamError> {
        let malformed = StreamError::Message(DecodeError::Malformed);
        self.open.sealing = self.open.shared.traffic.sealer.current();
        loop {
            let polled = self.open.decoder.poll_within(&self.open.sealing.envelope, LONGEST_ACK)?;
            let body = match polled {
                Polled::Message(body) => body,
                Polled::Larger => return Err(malformed),
                _ => break,
            };
            let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(&body) else {
                return Err(malformed);
            };
            let after = self.next.0.wrapping_sub(1).wrapping_sub(ack.seq.0) as usize;
            let taken = self.waiting.len().checked_sub(after).ok_or(malformed)?;
            self.open.shared.traffic.tallies.add(Tally::LaneMessagesOut, taken);
            for waiting in self.waiting.drain(..taken) {
                answer(waiting.reply, Ok(Delivery::Acknowledged));
            }
        }
        if self.open.decoder.buffered() <= LONGEST_ACK { Ok(()) } else { Err(malformed) }
    }

    /// Returns the error for messages on a stream that the peer closed.
    fn closed(&self) -> SendError {
        if self.waiting.is_empty() {
            return failed(self.open.peer, ExchangeEnd::Closed);
        }
        broken(&self.open, &io::ErrorKind::UnexpectedEof.into())
    }
}
