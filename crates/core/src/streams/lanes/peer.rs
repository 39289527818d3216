//! Verifies that the node at an address is the member that a message is for.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::ExchangeEnd;
use mingle_wire::{Parties, Ping, Side, Source, StreamMessage, memberlist};
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{debug, info_span};

use super::FIRST;
use super::sending::{broken, failed, unanswered};
use crate::error::SendError;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::{Open, ReadError, connect};
use crate::transport::AnyTransport;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::lanes::peer";

/// The node that a lane leads to.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// The member that the messages are for; `None` for any node at the address.
    pub(crate) name: Option<Arc<str>>,
    pub(crate) streams: Streams,
    /// The time until which an ack proves that the member is at the address. When a stream to it
    /// ends, the proof ends too.
    pub(crate) proven_until: Option<Instant>,
    /// The time for which an ack is such a proof.
    pub(crate) proof_lasts: Duration,
    /// The time limit of each step.
    pub(crate) within: Duration,
}

/// The way a node treats streams with user messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Streams {
    /// It keeps the stream open, and refuses a first message for another name.
    PersistentByName,
    /// It keeps the stream open, but does not check names: mingle 0.1.
    Persistent,
    /// It accepts one message, and closes the stream: memberlist.
    Single,
}

impl Peer {
    /// Appends the first message on a stream, with the names of both nodes.
    pub(super) fn encode_first(&self, payload: &[u8], sender: &str, out: &mut Vec<u8>) {
        match (&self.name, self.streams) {
            // If an older mingle or memberlist has taken over the address, it refuses this
            // encoding.
            (Some(name), Streams::PersistentByName) => {
                Parties::new(name, sender).encode_strict(FIRST, payload, out);
            }
            (name, _) => {
                let name = name.as_deref().unwrap_or_default();
                Parties::new(name, sender).encode(FIRST, payload, out);
            }
        }
    }

    /// Verifies that the member is at its address, if it does not check names itself. Nodes answer
    /// only pings with their own name.
    pub(super) async fn identify(
        &mut self,
        transport: &AnyTransport,
        shared: &Arc<Shared>,
    ) -> Result<(), SendError> {
        let is_proven = self.proven_until.is_some_and(|until| Instant::now() < until);
        let Some(name) = &self.name else { return Ok(()) };
        if self.streams == Streams::PersistentByName || is_proven {
            return Ok(());
        }
        let _turn = shared.traffic.limits.calls.acquire().await;
        let stream = connect(transport, shared, self.address).await;
        let stream = stream.map_err(|(end, _)| failed(self.address, end))?;
        let span = info_span!(
            target: TARGET,
            "exchange", peer = %self.address, side = "dialled", content = "ping", error = Empty
        );
        let mut open =
            Open::new(stream, self.address, Side::Dialer, Arc::clone(shared), None, span);
        let local = shared.published.local();
        let source = Source { address: Some(local.address().into()), node: &shared.published.name };
        let mut message = Vec::new();
        StreamMessage::Ping(Ping { seq: FIRST, node: name, source }).encode(&mut message);
        if let Err(error) = open.write(&message).await {
            return Err(broken(&open, &error));
        }
        let body = match open.read_message().await {
            Ok(body) => body,
            Err(ReadError::Closed) => return Err(self.other_node(None)),
            Err(why) => return Err(unanswered(&mut open, why).await),
        };
        match memberlist::decode_stream(&body) {
            Ok(StreamMessage::Ack(ack)) if ack.seq == FIRST => {
                self.proven_until = Some(Instant::now() + self.proof_lasts);
                Ok(())
            }
            Ok(_) | Err(_) => {
                shared.traffic.tallies.count(Tally::StreamMessagesRefused);
                Err(failed(self.address, ExchangeEnd::Broken))
            }
        }
    }

    /// Returns the error for a message whose member is not at the address. `found` is the name of
    /// the node that is there, if it sent one.
    pub(super) fn other_node(&self, found: Option<&str>) -> SendError {
        let (address, name) = (self.address, self.name.clone().unwrap_or_default());
        debug!(target: TARGET, %address, ?name, ?found, "another node is at a member's address");
        SendError::OtherNode { name, address, found: found.map(Into::into) }
    }
}
