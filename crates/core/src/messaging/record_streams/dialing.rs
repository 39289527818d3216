//! Opens streams of records to members.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use mingle_wire::messaging::{Accepted, Keying, Opening, SALT};
use mingle_wire::{Parties, Side, StreamMessage, memberlist};
use tracing::field::Empty;
use tracing::info_span;

use super::records::{Agreed, Records};
use crate::history::member::Member;
use crate::host::runtime::timeout;
use crate::messaging::error::NotSent;
use crate::random::entropy;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::{MESSAGES, Open, ReadError};
use crate::streams::routing;
use crate::transport::AnyStream;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::dialing";

/// Opens a stream to a member. Fails if another node is at its address.
pub(crate) async fn open(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
) -> Result<Records, NotSent> {
    open_if(shared, member, opening, &|| true).await
}

/// Like [`open`], but asks `is_wanted` between connecting and sending the first message.
pub(super) async fn open_if(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> Result<Records, NotSent> {
    let within = shared.traffic.connector.within;
    let primary = || shared.traffic.sealer.keys().into_iter().next();
    let attempts = async {
        loop {
            let key = primary();
            // A subscriber receives a byte stream with its opening, which must therefore not be repeated.
            let is_sent = AtomicBool::new(false);
            let is_first =
                || !matches!(opening, Opening::Bytes { .. }) || !is_sent.swap(true, Relaxed);
            let may_send = || is_wanted() && is_first();
            let attempt = |relay| open_via(shared, member, opening, relay, &may_send);
            match routing::follow(shared, member, attempt).await.unwrap_or_else(unreachable) {
                // A rotation can retire the key while the first message is on its way.
                Err(NotSent::Disconnected) if primary() != key => {}
                // A proxy or a firewall may accept connections, and then close them.
                Err(NotSent::Disconnected) => {
                    shared.traffic.routes.doubt(member);
                    return Err(NotSent::Disconnected);
                }
                result => return result,
            }
        }
    };
    timeout(within, attempts).await.unwrap_or_else(|_| {
        shared.traffic.tallies.count(Tally::StreamsTimedOut);
        Err(NotSent::Unreachable { kind: io::ErrorKind::TimedOut })
    })
}

#[expect(clippy::needless_pass_by_value, reason = "it handles the error of a result")]
pub(crate) fn unreachable(error: io::Error) -> Result<Records, NotSent> {
    Err(NotSent::Unreachable { kind: error.kind() })
}

/// Makes one attempt, directly or through a relay. The outer error means that no connection was made.
pub(crate) async fn open_via(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
    relay: Option<Arc<str>>,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> io::Result<Result<Records, NotSent>> {
    let stream = routing::connect(shared, member, relay.as_deref()).await;
    let stream = stream.inspect_err(|_| shared.traffic.tallies.count(Tally::DialsFailed))?;
    if !is_wanted() {
        return Ok(Err(NotSent::TimedOut));
    }
    Ok(begin(shared, member, opening, stream).await.map(|mut records| {
        records.relay = relay;
        records
    }))
}

async fn begin(
    shared: &Arc<Shared>,
    member: &Member,
    opening: Opening<'_>,
    stream: AnyStream,
) -> Result<Records, NotSent> {
    let to = member.address();
    let side = "dialled";
    let span =
        info_span!(target: TARGET, "exchange", peer = %to, side, content = MESSAGES, error = Empty);
    let mut open = Open::new(stream, to, Side::Dialer, Arc::clone(shared), None, span);
    let salt: [u8; SALT] = entropy().map_err(|_| NotSent::Stopped)?;
    let mut message = Vec::new();
    let parties = Parties::new(member.name(), &shared.published.name);
    let derives = member.versions().dialect() >= Some(Keying::DIALECT);
    let proposal = if derives { Keying::Derived } else { Keying::Shared };
    parties.encode_strict(Opening::NUMBER, &opening.encode_with(&salt, proposal), &mut message);
    let sent = shared.clock.now();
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
    // A change of the member may have replaced its value meanwhile.
    if let Some(member) = shared.published.live_member(member.name()) {
        member.round_trips.add(shared.clock.now().since(sent));
    }
    let accepted = Accepted::of(ack.seq);
    if matches!(accepted, Some(Accepted::Yes))
        && open.decoder.buffered() == 0
        && let Ok((keying, theirs)) = Keying::decode_answer(ack.payload)
    {
        let agreed = Agreed { salts: [salt, theirs], keying };
        return Ok(Records::new(open.stream, to, Arc::clone(shared), Side::Dialer, &agreed));
    }
    match accepted {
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
