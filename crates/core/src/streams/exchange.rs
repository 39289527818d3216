//! Exchanges: whole messages in turn on one stream. A separate task carries out each step.

use std::borrow::Cow;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use mingle_proto::{Answer, Content, ExchangeEnd, ExchangeId};
use mingle_wire::messaging::Opening;
use mingle_wire::{Parties, Polled, Side, StreamDecoder, StreamError, StreamMessage};
use tokio::io::{AsyncRead as _, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::field::{self, Empty};
use tracing::{Instrument, Span, debug, info_span};

use crate::host::runtime::timeout;
use crate::host::{self, fill_random};
use crate::join::admission;
use crate::packets::buffers::Inbox;
use crate::packets::sealer::Sealing;
use crate::refusals::OWN_NAME;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::inbound::{Entry, Inbound};
use crate::streams::{lanes, parties, relay};
use crate::transport::refusal::{Explained, other_transport};
use crate::transport::{AnyStream, AnyTransport, PeerIdentity, Transport as _};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::exchange";

/// The limits that all streams of a node share.
#[derive(Debug)]
pub(crate) struct Limits {
    /// Exchanges that this node dialled.
    pub(crate) ours: Arc<Semaphore>,
    /// Exchanges that peers dialled.
    pub(crate) theirs: Arc<Inbound>,
    /// Bytes in the buffers of all streams.
    bytes: Arc<Semaphore>,
    /// Large messages that are being decrypted and decompressed, or that the node is processing.
    opens: Arc<Semaphore>,
    /// Large messages that are being compressed and encrypted.
    seals: Arc<Semaphore>,
    /// Streams dialled for single user messages. Callers wait for them, so they must not use up the
    /// limit of the node's own exchanges.
    pub(crate) calls: Arc<Semaphore>,
    /// Streams that this node keeps open for user messages.
    pub(crate) our_lanes: Arc<Semaphore>,
    /// Streams that peers keep open for user messages.
    pub(crate) their_lanes: Arc<Semaphore>,
}

const MAX_OURS: usize = 128;
const MAX_BYTES: usize = 128 << 20;
/// Each may take 40 MiB before its size is known and counted.
const MAX_OPENS: usize = 2;
/// Bytes of each stream that do not count, so that small messages pass even at the limit.
const FREE: usize = 32 << 10;
/// The largest message to seal or open directly, which takes less than a millisecond. Larger ones
/// go to another thread, because they would delay gossip on this one.
pub(crate) const MAX_DIRECT: usize = 32 << 10;
const MAX_CALLS: usize = 128;
const MAX_OUR_LANES: usize = 256;
const MAX_THEIR_LANES: usize = 1024;

impl Limits {
    pub(crate) fn new() -> Self {
        Self {
            ours: Arc::new(Semaphore::new(MAX_OURS)),
            theirs: Arc::default(),
            bytes: Arc::new(Semaphore::new(MAX_BYTES)),
            opens: Arc::new(Semaphore::new(MAX_OPENS)),
            seals: Arc::new(Semaphore::new(host::cores())),
            calls: Arc::new(Semaphore::new(MAX_CALLS)),
            our_lanes: Arc::new(Semaphore::new(MAX_OUR_LANES)),
            their_lanes: Arc::new(Semaphore::new(MAX_THEIR_LANES)),
        }
    }
}

/// An open stream and its state, between two steps.
pub(crate) struct Open {
    pub(crate) stream: AnyStream,
    /// The address of the peer.
    pub(crate) peer: SocketAddr,
    /// The peer's certificate if names are checked, until the peer's name has matched it.
    unproven: Option<PeerIdentity>,
    side: Side,
    /// Set when this side has sent a message. Only a dialer's first message has a label.
    has_sent: bool,
    /// Set by the first bytes of the peer; to a remedy if they are those of another transport.
    foreign: OnceLock<Option<&'static str>>,
    pub(crate) decoder: StreamDecoder,
    pub(crate) sealing: Arc<Sealing>,
    pub(crate) shared: Arc<Shared>,
    /// Covers the stream from its first byte to its last.
    span: Span,
    /// The stream's share of the limit on buffered bytes.
    charge: Option<OwnedSemaphorePermit>,
    /// Bytes that can still arrive before they count.
    free: usize,
    /// The slot of an exchange. A lane has one for all its streams, so it is `None` there.
    slot: Option<OwnedSemaphorePermit>,
    /// The slot among accepted streams, until the stream stays open for messages.
    entry: Option<Entry>,
    /// The permit for opening a large message. The driver takes it over, and fires timers before it
    /// frees it, so that many such messages at once do not delay them.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

/// A stream that waits for the node's decision.
pub(crate) type Held = Box<Open>;

/// An exchange, and the result of its last step.
pub(crate) struct Finished {
    pub(crate) exchange: ExchangeId,
    pub(crate) outcome: Outcome,
}

/// The result of a step.
pub(crate) enum Outcome {
    /// The peer's message is complete.
    Message { open: Held, body: Vec<u8> },
    /// The exchange has ended.
    Ended(ExchangeEnd, Detail),
}

/// Details about the end of an exchange, for callers and the log. The node does not need them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// No details.
    None,
    /// The peer's machine did not react to the connection in time.
    NotConnected,
    /// The system's error.
    Io(io::ErrorKind),
    /// The transport's own words about why a stream could not be opened, or has failed.
    Transport(Arc<str>),
    /// The reason why the peer's message was refused.
    Refused(StreamError),
}

/// A stream to dial, and its first message.
pub(crate) struct Dial {
    pub(crate) to: SocketAddr,
    pub(crate) message: Vec<u8>,
    pub(crate) answer: Answer,
    pub(crate) content: Content,
    pub(crate) within: Duration,
    pub(crate) slot: OwnedSemaphorePermit,
}

/// Dials a peer, sends the message, and reads the answer if one is expected.
pub(crate) async fn dial(transport: Arc<AnyTransport>, shared: Arc<Shared>, dial: Dial) -> Outcome {
    let Dial { to, message, answer, content, within, slot } = dial;
    let tallies = Arc::clone(&shared);
    let span = info_span!(
        target: TARGET,
        "exchange", peer = %to, side = "dialled", content = name_of(content), error = Empty
    );
    let of_stream = span.clone();
    let mut is_connected = false;
    let is_ping = content == Content::Whole
        && matches!(mingle_wire::memberlist::decode_stream(&message), Ok(StreamMessage::Ping(_)));
    let work = async {
        let stream = match connect(&transport, &shared, to).await {
            Ok(stream) => stream,
            // A refusal is an answer of the peer's machine. A ping that finds no way there has got none.
            Err((_, detail @ Detail::Io(kind)))
                if is_ping && kind != io::ErrorKind::ConnectionRefused =>
            {
                return Outcome::Ended(ExchangeEnd::TimedOut, detail);
            }
            Err((end, detail)) => return Outcome::Ended(end, detail),
        };
        is_connected = true;
        let mut open = Open::new(stream, to, Side::Dialer, shared, Some(slot), of_stream);
        if open.unproven.as_ref().is_some_and(|peer| parties::must_ask(peer, to, &message))
            && let Err(error) = Box::pin(open.ask_name()).await
        {
            return open.on_read_error(error).await;
        }
        if let Err(error) = open.write(message).await {
            return open.broken(&error);
        }
        match answer {
            Answer::Expected => open.read().await,
            Answer::None => match open.stream.shutdown().await {
                Ok(()) => Outcome::Ended(ExchangeEnd::Closed, Detail::None),
                Err(error) => open.broken(&error),
            },
        }
    };
    match in_time(within, &tallies, span, work).await {
        Outcome::Ended(end @ ExchangeEnd::TimedOut, _) if !is_connected => {
            Outcome::Ended(end, Detail::NotConnected)
        }
        outcome => outcome,
    }
}

/// Dials a peer, and counts a failure.
pub(crate) async fn connect(
    transport: &AnyTransport,
    shared: &Shared,
    to: SocketAddr,
) -> Result<AnyStream, (ExchangeEnd, Detail)> {
    transport.dial(to).await.map_err(|error| {
        debug!(target: TARGET, %to, %error, "dialling failed");
        shared.traffic.tallies.count(Tally::DialsFailed);
        // Errors of the system have no words of their own.
        let detail = match error.get_ref() {
            Some(explained) => Detail::Transport(explained.to_string().into()),
            None => Detail::Io(error.kind()),
        };
        (ExchangeEnd::Unreachable, detail)
    })
}

/// Reads the first message on a stream that a peer dialled. A stream of records goes to `serve`.
pub(crate) async fn accept<F: Future<Output = ()>>(
    stream: AnyStream,
    peer: SocketAddr,
    shared: Arc<Shared>,
    entry: Entry,
    within: Duration,
    serve: impl FnOnce(Open, Vec<u8>) -> F,
) -> Outcome {
    let tallies = Arc::clone(&shared);
    let span = info_span!(
        target: TARGET,
        "exchange", %peer, side = "accepted", content = Empty, error = Empty
    );
    let mut open = Open::new(stream, peer, Side::Listener, shared, None, span.clone());
    open.entry = Some(entry);
    let mut number = None;
    let work = async {
        let mut body = match open.read_first(within / PART_FOR_HEAD).await {
            Ok(body) => body,
            Err(error) => return open.on_read_error(error).await,
        };
        if let Some((parties, Opening::Relayed { from })) = relay::opening(&body) {
            body = match Box::pin(open.read_relayed(parties, from)).await {
                Ok(body) => body,
                Err(error) => return open.on_read_error(error).await,
            };
        }
        number = lanes::number(&body);
        if number.is_some() {
            open.permit = None;
        } else {
            let Shared { admission, published, traffic, .. } = &*open.shared;
            let is_live = |name: &str| published.live_member(name).is_some();
            let refusal = Box::pin(admission::refusal(admission, &body, within, is_live)).await;
            if let Some(reason) = refusal {
                traffic.tallies.count(Tally::JoinsRefused);
                return open.refuse_join(&reason).await;
            }
            open.wait_for_turn().await;
        }
        Outcome::Message { open: Box::new(open), body }
    };
    match in_time(within, &tallies, span, work).await {
        Outcome::Message { open, body } if number == Some(Opening::NUMBER) => {
            match relay::opening(&body) {
                Some((parties, Opening::Relay { to })) => {
                    Box::pin(relay::forward(*open, parties, to, within)).await;
                }
                _ => serve(*open, body).await,
            }
            Outcome::Ended(ExchangeEnd::Closed, Detail::None)
        }
        Outcome::Message { open, body } if number.is_some() => {
            Box::pin(lanes::receive(*open, body, within)).await
        }
        outcome => outcome,
    }
}

/// A peer must begin its first message within the time limit divided by this.
const PART_FOR_HEAD: u32 = 2;
/// The bytes that must have arrived by then.
const HEAD: usize = 5;

/// Sends a further message, and reads the next one.
pub(crate) async fn reply(mut open: Held, message: Vec<u8>, within: Duration) -> Outcome {
    open.free_buffers();
    let (tallies, span) = (Arc::clone(&open.shared), open.span.clone());
    let work = async {
        match open.write(message).await {
            Ok(()) => open.read().await,
            Err(error) => open.broken(&error),
        }
    };
    in_time(within, &tallies, span, work).await
}

/// Sends the last message, and closes the stream.
pub(crate) async fn reply_and_close(mut open: Held, message: Vec<u8>, within: Duration) -> Outcome {
    open.free_buffers();
    let (tallies, span) = (Arc::clone(&open.shared), open.span.clone());
    let work = async {
        let written = open.write(message).await;
        match async { written.and(open.stream.shutdown().await) }.await {
            Ok(()) => Outcome::Ended(ExchangeEnd::Closed, Detail::None),
            Err(error) => open.broken(&error),
        }
    };
    in_time(within, &tallies, span, work).await
}

async fn in_time(
    within: Duration,
    shared: &Shared,
    span: Span,
    work: impl Future<Output = Outcome>,
) -> Outcome {
    let outcome = timeout(within, work.instrument(span.clone())).await.unwrap_or_else(|_| {
        shared.traffic.tallies.count(Tally::StreamsTimedOut);
        Outcome::Ended(ExchangeEnd::TimedOut, Detail::None)
    });
    match &outcome {
        Outcome::Message { .. } | Outcome::Ended(ExchangeEnd::Closed, _) => {}
        Outcome::Ended(_, Detail::Io(kind)) => drop(span.record("error", field::display(kind))),
        Outcome::Ended(_, Detail::Transport(why)) => drop(span.record("error", &**why)),
        Outcome::Ended(_, Detail::Refused(why)) => drop(span.record("error", field::display(why))),
        Outcome::Ended(end, Detail::None | Detail::NotConnected) => {
            span.record("error", field::debug(end));
        }
    }
    outcome
}

/// Returns the name of the content in the log.
const fn name_of(content: Content) -> &'static str {
    match content {
        Content::PushPull { join: true } => "join",
        Content::PushPull { join: false } => "push/pull",
        Content::Whole => "message",
    }
}

/// The name of messages on a stream that stays open.
pub(crate) const MESSAGES: &str = "messages";

/// The reason why no message arrived.
pub(crate) enum ReadError {
    Io(io::Error),
    Refused(StreamError),
    /// The peer's certificate lacks its name.
    Misnamed(io::Error),
    Closed,
    OverBudget,
    TimedOut,
}

impl Open {
    pub(crate) fn new(
        stream: AnyStream,
        peer: SocketAddr,
        side: Side,
        shared: Arc<Shared>,
        slot: Option<OwnedSemaphorePermit>,
        span: Span,
    ) -> Self {
        let theirs = match side {
            Side::Dialer => Side::Listener,
            Side::Listener => Side::Dialer,
        };
        Self {
            unproven: shared.traffic.connector.peer_identity(&stream),
            stream,
            peer,
            side,
            has_sent: false,
            foreign: OnceLock::new(),
            decoder: StreamDecoder::new(theirs),
            sealing: shared.traffic.sealer.current(),
            shared,
            span,
            charge: None,
            free: FREE,
            slot,
            entry: None,
            permit: None,
        }
    }

    /// Returns the stream alone, and frees everything else.
    pub(crate) fn into_stream(self) -> AnyStream {
        self.stream
    }

    /// Records in the span that the stream stays open for messages.
    pub(crate) fn record_persistent(&self) {
        self.span.record("content", MESSAGES);
    }

    /// Records in the span what the exchange is about.
    pub(crate) fn record_content(&self, content: Content) {
        self.span.record("content", name_of(content));
    }

    /// Seals a message, and appends it to `out`.
    pub(crate) fn seal(&mut self, message: &[u8], out: &mut Vec<u8>) {
        self.next_seal()(message, out);
    }

    /// Returns a function that seals the next message, on any thread.
    fn next_seal(&mut self) -> impl FnOnce(&[u8], &mut Vec<u8>) + Send + use<> {
        let nonce = self.sealing.nonce(fill_random);
        let side = if self.has_sent { Side::Listener } else { self.side };
        self.has_sent = true;
        let sealing = Arc::clone(&self.sealing);
        move |message, out| sealing.envelope.seal_stream_with(message, side, &nonce, out)
    }

    /// Seals a large message on another thread.
    pub(crate) fn seal_on_thread(
        &mut self,
        message: Vec<u8>,
    ) -> impl Future<Output = Vec<u8>> + Send + use<> {
        let (seal, turns) = (self.next_seal(), Arc::clone(&self.shared.traffic.limits.seals));
        let work = move || {
            let mut sealed = Vec::new();
            seal(&message, &mut sealed);
            sealed
        };
        async move { on_thread(turns, work).await.0 }
    }

    pub(crate) async fn write(&mut self, message: impl Into<Cow<'_, [u8]>>) -> io::Result<()> {
        let message = message.into();
        if let (Side::Dialer, Some(identity)) = (self.side, &self.unproven) {
            parties::check_recipient(identity, self.peer, &message)?;
        }
        let mut sealed = Vec::new();
        if message.len() <= MAX_DIRECT {
            self.seal(&message, &mut sealed);
        } else {
            sealed = self.seal_on_thread(message.into_owned()).await;
        }
        self.stream.write_all(&sealed).await?;
        self.stream.flush().await?;
        self.shared.traffic.tallies.add(Tally::StreamBytesOut, sealed.len());
        Ok(())
    }

    /// Asks the peer for its name on a second stream, and fails if its certificate lacks that name.
    async fn ask_name(&mut self) -> Result<(), ReadError> {
        let stream = self.shared.traffic.connector.dial(self.peer).await.map_err(ReadError::Io)?;
        let (shared, span) = (Arc::clone(&self.shared), self.span.clone());
        let mut second = Self::new(stream, self.peer, Side::Dialer, shared, None, span);
        // A load balancer may have chosen another node. Then only the peer's view shows its name.
        let is_same = |other: &_| self.unproven.as_ref().is_some_and(|first| first.is_same(other));
        let Some(identity) = second.unproven.take().filter(is_same) else { return Ok(()) };
        let question = parties::question(&self.shared.published.name);
        second.write(question).await.map_err(ReadError::Io)?;
        let response = second.read_message().await?;
        // A peer that reports an error, such as another key, reports it for the view too.
        let Some(name) = parties::name_in(&response) else { return Ok(()) };
        self.unproven = None;
        parties::check(&identity, self.peer, name).map_err(ReadError::Misnamed)
    }

    async fn read(mut self) -> Outcome {
        match self.read_message().await {
            Ok(body) => Outcome::Message { open: Box::new(self), body },
            Err(error) => self.on_read_error(error).await,
        }
    }

    /// Reads the first message, which must begin within `begin_within`.
    async fn read_first(&mut self, begin_within: Duration) -> Result<Vec<u8>, ReadError> {
        let head = async {
            while self.decoder.buffered() < HEAD {
                self.fill().await?;
            }
            Ok(())
        };
        timeout(begin_within, head).await.unwrap_or(Err(ReadError::TimedOut))?;
        self.read_message().await
    }

    /// Accepts a stream that a relay has announced, and reads the first message of its dialer.
    async fn read_relayed(
        &mut self,
        parties: Parties<'_>,
        from: &str,
    ) -> Result<Vec<u8>, ReadError> {
        self.permit = None;
        if !relay::arrive(self, parties).await {
            return Err(ReadError::Closed);
        }
        let dialer = self.shared.published.timeline.member(from);
        self.peer = dialer.map_or(self.peer, |it| it.address());
        (self.decoder, self.has_sent) = (StreamDecoder::new(Side::Dialer), false);
        self.sealing = self.shared.traffic.sealer.current();
        let body = self.read_message().await?;
        let is_second_hop = matches!(
            relay::opening(&body),
            Some((_, Opening::Relay { .. } | Opening::Relayed { .. }))
        );
        if is_second_hop || lanes::number(&body).is_none() {
            self.shared.traffic.tallies.count(Tally::RelayedStreamsRejected);
            return Err(ReadError::Closed);
        }
        Ok(body)
    }

    /// Waits until the first message may be answered. A large one frees its permit in the meantime.
    async fn wait_for_turn(&mut self) {
        let Some(entry) = &self.entry else { return };
        tokio::select! {
            biased;
            () = entry.turn() => return,
            () = std::future::ready(()) => {}
        }
        let is_large = self.permit.take().is_some();
        entry.turn().await;
        if is_large {
            self.permit = Arc::clone(&self.shared.traffic.limits.opens).acquire_owned().await.ok();
        }
    }

    /// Counts the reason why no message arrived. Informs the peer if the settings differ.
    pub(crate) async fn on_read_error(&mut self, error: ReadError) -> Outcome {
        match error {
            ReadError::Closed => Outcome::Ended(ExchangeEnd::Closed, Detail::None),
            ReadError::Io(error) => self.broken(&error),
            ReadError::Misnamed(error) => Box::pin(self.refuse_name(&error)).await,
            ReadError::TimedOut => {
                self.shared.traffic.tallies.count(Tally::StreamsTimedOut);
                Outcome::Ended(ExchangeEnd::TimedOut, Detail::None)
            }
            ReadError::OverBudget => {
                self.shared.traffic.tallies.count(Tally::StreamsOverBudget);
                Outcome::Ended(ExchangeEnd::Broken, Detail::None)
            }
            ReadError::Refused(error) => {
                if let Some(&Some(remedy)) = self.foreign.get() {
                    return self.refuse_transport(remedy).await;
                }
                self.refuse(error).await;
                Outcome::Ended(ExchangeEnd::Broken, Detail::Refused(error))
            }
        }
    }

    pub(crate) async fn read_message(&mut self) -> Result<Vec<u8>, ReadError> {
        loop {
            if let Some(body) = self.open_next().await? {
                return self.check_names(&body).map(|()| body);
            }
            self.fill().await?;
        }
    }

    /// Fails if the peer's first message has a name that its certificate lacks, or says the same about
    /// this node. Every stream begins with [`Self::read_message`], so no feature needs its own check.
    fn check_names(&mut self, body: &[u8]) -> Result<(), ReadError> {
        let Shared { published, traffic, .. } = &*self.shared;
        if parties::is_rejection(body) {
            let error = Explained::own_fault(OWN_NAME).into_error(io::ErrorKind::PermissionDenied);
            traffic.refusals.log_name(self.peer, OWN_NAME, &error);
            return Err(ReadError::Io(error));
        }
        let Some(identity) = self.unproven.take() else { return Ok(()) };
        let checked = match self.side {
            Side::Listener => parties::check_sender(&identity, self.peer, body, published),
            Side::Dialer => parties::check_responder(&identity, self.peer, body, published),
        };
        checked.map_err(ReadError::Misnamed)
    }

    /// Waits for more bytes.
    pub(crate) async fn fill(&mut self) -> Result<(), ReadError> {
        let length = poll_fn(|cx| self.poll_read(cx)).await.map_err(ReadError::Io)?;
        if length == 0 {
            self.decoder.finish().map_err(ReadError::Refused)?;
            return Err(ReadError::Closed);
        }
        self.charge(length)
    }

    /// Passes available bytes to the decoder, and returns how many.
    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        Inbox::with(|inbox| {
            let mut chunk = ReadBuf::new(&mut inbox.received);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut chunk))?;
            self.foreign.get_or_init(|| other_transport(chunk.filled()));
            self.decoder.push(chunk.filled());
            let length = chunk.filled().len();
            self.shared.traffic.tallies.add(Tally::StreamBytesIn, length);
            Poll::Ready(Ok(length))
        })
    }

    /// Frees the stream's share of the limit on buffered bytes.
    pub(crate) fn free_buffers(&mut self) {
        self.charge = None;
        self.free = FREE;
    }

    /// Replaces the slot of an exchange by one for streams that stay open.
    pub(crate) fn move_to(&mut self, slot: OwnedSemaphorePermit) {
        self.slot = Some(slot);
        self.entry = None;
    }

    /// Returns the next message for subscribers. They may be slow, so it frees the permit first.
    pub(crate) async fn decode(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        let body = self.open_next().await;
        self.permit = None;
        body
    }

    async fn open_next(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        let polled = self.decoder.poll_within(&self.sealing.envelope, MAX_DIRECT);
        let body = match polled.map_err(ReadError::Refused)? {
            Polled::Message(body) => Some(body),
            Polled::Larger => self.open_on_thread().await.map_err(ReadError::Refused)?,
            _ => None,
        };
        if let Some(body) = &body {
            self.charge(body.len())?;
        }
        Ok(body)
    }

    async fn open_on_thread(&mut self) -> Result<Option<Vec<u8>>, StreamError> {
        let mut decoder = std::mem::replace(&mut self.decoder, StreamDecoder::new(self.side));
        let sealing = Arc::clone(&self.sealing);
        let work = move || (decoder.poll(&sealing.envelope), decoder);
        let turn = Arc::clone(&self.shared.traffic.limits.opens);
        let ((body, decoder), opened) = on_thread(turn, work).await;
        (self.decoder, self.permit) = (decoder, Some(opened));
        body
    }

    fn charge(&mut self, bytes: usize) -> Result<(), ReadError> {
        let counted = bytes.saturating_sub(self.free);
        self.free = self.free.saturating_sub(bytes);
        if counted == 0 {
            return Ok(());
        }
        let bytes = u32::try_from(counted).map_err(|_| ReadError::OverBudget)?;
        let budget = Arc::clone(&self.shared.traffic.limits.bytes);
        let more = budget.try_acquire_many_owned(bytes).map_err(|_| ReadError::OverBudget)?;
        match &mut self.charge {
            Some(charge) => charge.merge(more),
            None => self.charge = Some(more),
        }
        Ok(())
    }

    pub(crate) fn broken(&self, error: &io::Error) -> Outcome {
        debug!(target: TARGET, peer = %self.peer, %error, "a stream failed");
        self.shared.traffic.tallies.count(Tally::StreamsBroken);
        let detail = match Explained::of(error) {
            Some(why) => Detail::Transport(why.to_string().into()),
            None => Detail::Io(error.kind()),
        };
        Outcome::Ended(ExchangeEnd::Broken, detail)
    }

    /// Counts and logs a peer that uses another transport, and informs it if it has dialled.
    async fn refuse_transport(&mut self, remedy: &'static str) -> Outcome {
        self.shared.traffic.tallies.count(Tally::StreamMessagesRefused);
        if self.side == Side::Listener {
            self.shared.traffic.refusals.log_transport(self.peer, remedy);
            self.explain("this node uses the transport udp; give all members the same transport")
                .await;
        }
        Outcome::Ended(ExchangeEnd::Broken, Detail::Transport(remedy.into()))
    }

    /// Counts and logs a peer whose certificate lacks its name, and informs it if it still listens.
    async fn refuse_name(&mut self, error: &io::Error) -> Outcome {
        self.permit = None;
        self.shared.traffic.tallies.count(Tally::StreamMessagesRefused);
        if let Some(why) = Explained::of(error) {
            self.shared.traffic.refusals.log_name(self.peer, why.remedy(), error);
        }
        if !self.has_sent {
            self.explain(parties::REJECTION).await;
        }
        Outcome::Ended(ExchangeEnd::Broken, Detail::Transport(error.to_string().into()))
    }

    /// Answers a join with the reason for refusing it. Go members log it.
    async fn refuse_join(mut self, reason: &str) -> Outcome {
        self.explain(reason).await;
        Outcome::Ended(ExchangeEnd::Closed, Detail::None)
    }

    /// Counts the refusal. Informs a dialer whose settings differ, in the words of Go memberlist.
    async fn refuse(&mut self, error: StreamError) {
        self.shared.traffic.refused_stream(self.peer, error);
        if let Some(text) = error.reply().filter(|_| self.side == Side::Listener) {
            self.explain(text).await;
        }
    }

    /// Sends an error, and closes the stream.
    async fn explain(&mut self, text: &str) {
        let mut message = Vec::new();
        StreamMessage::Error(text).encode(&mut message);
        if self.write(message).await.is_err() || self.stream.shutdown().await.is_err() {
            return;
        }
        // Closing a stream with unread bytes resets it, and the peer would not see the answer.
        let linger = async {
            let mut chunk = vec![0; 4 << 10];
            while matches!(self.stream.read(&mut chunk).await, Ok(length) if length > 0) {}
        };
        // If the peer is still sending after that, it may miss the answer.
        let _ = timeout(LINGER, linger).await;
    }
}

/// Does heavy work on another thread, as soon as there is a permit. The thread holds the permit
/// until the work is done, even if the caller is cancelled. Then the caller gets it.
async fn on_thread<R: Send + 'static>(
    turns: Arc<Semaphore>,
    work: impl FnOnce() -> R + Send + 'static,
) -> (R, OwnedSemaphorePermit) {
    let turn = turns.acquire_owned().await.expect("this semaphore is never closed");
    match host::blocking(move || (work(), turn)).await {
        Ok(done) => done,
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        // The runtime is shutting down, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}

/// The time for a peer to read why it was refused.
const LINGER: Duration = Duration::from_secs(1);
