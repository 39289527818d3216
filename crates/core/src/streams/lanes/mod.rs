//! Lanes: streams that stay open for user messages.
//!
//! Two mingle nodes have one for each direction that is used. Its messages are numbered. The
//! listener acknowledges the last one of those that arrived together, and the dialer closes the
//! stream when it is idle. `docs/internals/dialect.md` describes the format.
//!
//! A message for a member reaches that member or fails, even if another node has taken over its
//! address (`peer.rs`).

mod peer;
mod receiving;
mod sending;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;

use mingle_wire::{SeqNo, StreamMessage, memberlist};
use tokio::sync::{mpsc, oneshot};

use crate::error::SendError;
use crate::sync::lock;
use crate::user_messages::Recipient;

pub(crate) use peer::{Peer, Streams};
pub(crate) use receiving::receive;
pub(crate) use sending::run;

/// The most messages that wait for one lane. Further callers wait for room.
pub(crate) const MAX_QUEUED: usize = 256;

/// A message to send, and the channel for its result.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) payload: Vec<u8>,
    pub(crate) reply: DeliverySender,
}

/// The channel for the result of a message.
pub(crate) type DeliverySender = oneshot::Sender<Result<Delivery, SendError>>;

/// The result of passing a message to a lane.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// The peer has acknowledged it.
    Acknowledged,
    /// The member is at this address, but accepts only one message on each stream. The node has to
    /// send the message on a new one.
    Verified { payload: Vec<u8>, to: SocketAddr },
}

/// The channel to the task of a lane.
pub(crate) type Lane = mpsc::Sender<Outgoing>;

/// The open lanes by recipient, with the address that each leads to.
#[derive(Debug, Default)]
pub(crate) struct Lanes(Mutex<BTreeMap<Recipient, (SocketAddr, Lane)>>);

impl Lanes {
    /// Returns the lane to a recipient, if it leads to this address.
    pub(crate) fn get(&self, to: &Recipient, address: SocketAddr) -> Option<Lane> {
        let lanes = lock(&self.0);
        let (leads_to, lane) = lanes.get(to)?;
        (*leads_to == address && !lane.is_closed()).then(|| lane.clone())
    }

    pub(crate) fn insert(&self, to: Recipient, address: SocketAddr, lane: Lane) {
        lock(&self.0).insert(to, (address, lane));
    }

    /// Removes a lane that has ended, unless there is a new one.
    fn remove(&self, to: &Recipient) {
        let mut lanes = lock(&self.0);
        if lanes.get(to).is_some_and(|(_, lane)| lane.is_closed()) {
            lanes.remove(to);
        }
    }
}

/// Returns the number of a stream's first message if it asks to keep the stream open.
pub(crate) fn number(body: &[u8]) -> Option<SeqNo> {
    match memberlist::decode_stream(body) {
        Ok(StreamMessage::Numbered { number, .. }) => Some(number),
        _ => None,
    }
}

/// The number of the first message on a stream.
const FIRST: SeqNo = SeqNo(1);
/// The payload of an ack from a listener that keeps the stream open. Otherwise the dialer has to
/// dial again.
const KEEPS: &[u8] = b"keeps";
/// The number of the ack that refuses a message for another node. Its payload is the name of the
/// listener.
const REFUSED: SeqNo = SeqNo(0);
