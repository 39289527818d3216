//! Opens streams of records to members.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mingle_wire::messaging::{Accepted, Opening, SALT};
use mingle_wire::{Parties, Side, StreamMessage, memberlist};
use tokio::time::timeout;
use tracing::field::Empty;
use tracing::info_span;

use super::records::Records;
use crate::Member;
use crate::messaging::error::NotSent;
use crate::random::entropy;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::{MESSAGES, Open, ReadError, Stream as StreamOf};
use crate::transport::Transport;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::dialing";

/// A stream of any transport.
pub(crate) type Stream = Box<dyn StreamOf>;

/// Opens streams as long as the node runs. The driver owns the transport.
pub(crate) struct Dialer {
    transport: Weak<dyn Dial>,
    /// The time limit for each step.
    within: Duration,
}

type Dialled<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + 'a>>;

/// The part of a transport that opens streams.
trait Dial: Send + Sync {
    fn dial_boxed(&self, to: SocketAddr) -> Dialled<'_>;
}

impl<T: Transport> Dial for T {
    fn dial_boxed(&self, to: SocketAddr) -> Dialled<'_> {
        Box::pin(async move { Ok(Box::new(self.dial(to).await?) as Stream) })
    }
}

impl Dialer {
    pub(crate) fn new<T: Transport>(transport: &Arc<T>, within: Duration) -> Self {
        let transport: Weak<T> = Arc::downgrade(transport);
        Self { transport, within }
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Stream> {
        let stopped = || io::Error::from(io::ErrorKind::NotConnected);
        let transport = self.transport.upgrade().ok_or_else(stopped)?;
        transport.dial_boxed(to).await
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").field("within", &self.within).finish_non_exhaustive()
    }
}

/// Opens a stream to a member. Fails if another node is at its address.
pub(crate) async fn open(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
) -> Result<Records, NotSent> {
    let within = shared.traffic.dialer.within;
    timeout(within, open_stream(shared, member, opening)).await.unwrap_or_else(|_| {
        shared.traffic.tallies.count(Tally::StreamsTimedOut);
        Err(NotSent::Unreachable { kind: io::ErrorKind::TimedOut })
    })
}

async fn open_stream(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
) -> Result<Records, NotSent> {
    let to = member.address();
    let stream = shared.traffic.dialer.dial(to).await.map_err(|error| {
        shared.traffic.tallies.count(Tally::DialsFailed);
        NotSent::Unreachable { kind: error.kind() }
    })?;
    let side = "dialled";
    let span =
        info_span!(target: TARGET, "exchange", peer = %to, side, content = MESSAGES, error = Empty);
    let mut open = Open::new(stream, to, Side::Dialer, Arc::clone(shared), None, span);
    let salt: [u8; SALT] = entropy().map_err(|_| NotSent::Stopped)?;
    let mut message = Vec::new();
    let parties = Parties::new(member.name(), &shared.published.name);
    parties.encode_strict(Opening::NUMBER, &opening.encode(&salt), &mut message);
    open.write(&message).await.map_err(|error| {
        open.broken(&error);
        NotSent::Disconnected
    })?;
    let body = match open.read_message().await {
        Ok(body) => body,
        Err(ReadError::Closed) => return Err(NotSent::Disconnected),
        Err(why) => {
            open.on_read_error(why).await;
            return Err(NotSent::Disconnected);
        }
    };
    let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(&body) else {
        shared.traffic.tallies.count(Tally::StreamMessagesRefused);
        return Err(NotSent::Disconnected);
    };
    match Accepted::of(ack.seq) {
        Some(Accepted::Yes) if open.decoder.buffered() == 0 => {
            let salts = [&salt[..], ack.payload];
            Ok(Records::new(open.stream, to, Arc::clone(shared), Side::Dialer, salts))
        }
        Some(Accepted::OtherNode) => Err(NotSent::OtherNode),
        Some(Accepted::NoSubscriber) => {
            let name = if let Opening::Bytes { name } = opening { name } else { "" };
            Err(NotSent::NoSubscriber { name: name.into() })
        }
        Some(Accepted::TooMany) => Err(NotSent::Busy),
        _ => {
            shared.traffic.tallies.count(Tally::StreamMessagesRefused);
            Err(NotSent::Disconnected)
        }
    }
}
