//! The listener's side of streams of messages.

use std::sync::Arc;
use std::time::Duration;

use mingle_wire::messaging::{Accepted, Opening, SALT};
use mingle_wire::{Ack, DecodeError, Parties, Side, StreamMessage, memberlist};
use tokio::io::AsyncWriteExt;
use tokio::sync::OwnedSemaphorePermit;
use tracing::debug;

use super::bytes::ByteStream;
use super::records::{Agreed, Records};
use crate::host::runtime::timeout;
use crate::messaging::Messaging;
use crate::messaging::links::{trials, tunnel};
use crate::messaging::publishing::transfer;
use crate::messaging::sessions::serving::Serving;
use crate::queues::work::WorkQueue;
use crate::random::entropy;
use crate::stats::Tally;
use crate::streams::exchange::Open;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::arrival";

/// The most streams of one name that wait for a subscriber.
const MAX_WAITING: usize = 128;

/// Serves a stream of messages that a peer opened. `body` is its first message.
pub(crate) async fn serve(
    messaging: Arc<Messaging>,
    mut open: Open,
    body: Vec<u8>,
    within: Duration,
) {
    open.record_persistent();
    let accepted = timeout(within, accept(&messaging, &mut open, &body)).await;
    if let Ok(Some(accepted)) = accepted {
        drop(body);
        let Opened { service, sender, agreed, slot } = accepted;
        let (peer, shared) = (open.peer, Arc::clone(&open.shared));
        let stream = open.into_stream();
        let records = Records::new(stream, peer, Arc::clone(&shared), Side::Listener, &agreed);
        match service {
            Service::Session => Serving::new(records, messaging, sender).run().await,
            Service::Bytes(queue) => {
                queue.push(ByteStream::new(records, sender, &shared, Some(slot)));
            }
            Service::Test => drop(timeout(within, trials::respond(records)).await),
            Service::Packets => Box::pin(tunnel::serve(&messaging, records, &sender)).await,
            Service::Transfer => {
                let stream = ByteStream::new(records, sender, &shared, Some(slot));
                let Messaging { transfers, topics, .. } = &*messaging;
                if let Err(error) = transfer::receive(transfers, topics, stream).await {
                    debug!(target: TARGET, %peer, %error, "a transfer ended early");
                }
            }
        }
    }
}

/// A stream that this node accepted.
struct Opened {
    service: Service,
    /// The name of the peer.
    sender: Arc<str>,
    agreed: Agreed,
    slot: OwnedSemaphorePermit,
}

enum Service {
    Session,
    Bytes(Arc<WorkQueue<ByteStream>>),
    Transfer,
    Test,
    Packets,
}

/// Answers the first message. Returns `None` if the stream was refused.
async fn accept(messaging: &Messaging, open: &mut Open, body: &[u8]) -> Option<Opened> {
    let shared = Arc::clone(&open.shared);
    let own: [u8; SALT] = entropy().ok()?;
    let Parties { recipient, sender, .. } = memberlist::parties(body).unwrap_or_default();
    let first = match memberlist::decode_stream(body) {
        Ok(StreamMessage::Numbered { payload, .. }) => Opening::decode_with(payload),
        _ => Err(DecodeError::UnsupportedType),
    };
    let Ok((opening, salt, keying)) = first else {
        shared.traffic.tallies.count(Tally::StreamMessagesRefused);
        return None;
    };
    let is_ours = recipient == shared.published.name && !sender.is_empty();
    let decision = if is_ours { decide(messaging, opening) } else { Err(Accepted::OtherNode) };
    let yes = keying.encode_answer(&own);
    let (answer, payload) = match &decision {
        Ok(_) => (Accepted::Yes, &yes[..]),
        Err(answer) => (*answer, shared.published.name.as_bytes()),
    };
    if answer == Accepted::OtherNode {
        shared.traffic.tallies.count(Tally::MessagesForOthers);
    }
    let mut ack = Vec::new();
    StreamMessage::Ack(Ack { seq: answer.number(), payload }).encode(&mut ack);
    let written = open.write(&ack).await;
    let Ok((service, slot)) = decision else {
        // The peer may be gone, which does not matter here.
        let _ = open.stream.shutdown().await;
        return None;
    };
    let agreed = Agreed { salts: [salt, own], keying };
    written.is_ok().then(|| Opened { service, sender: sender.into(), agreed, slot })
}

fn decide(
    messaging: &Messaging,
    opening: Opening<'_>,
) -> Result<(Service, OwnedSemaphorePermit), Accepted> {
    let (service, slots) = match opening {
        Opening::Session => (Service::Session, &messaging.served),
        Opening::Transfer => (Service::Transfer, &messaging.served),
        Opening::Test => (Service::Test, &messaging.served),
        Opening::Packets => (Service::Packets, &messaging.served),
        Opening::Bytes { name } => {
            let queue = messaging.streams.get(name).ok_or(Accepted::NoSubscriber)?;
            if queue.len() >= MAX_WAITING {
                return Err(Accepted::TooMany);
            }
            (Service::Bytes(queue), &messaging.accepted)
        }
        _ => return Err(Accepted::NoSubscriber),
    };
    let slot = Arc::clone(slots).try_acquire_owned().map_err(|_| Accepted::TooMany)?;
    Ok((service, slot))
}
