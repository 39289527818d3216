//! Lets the short messages that several tasks send to one address share a packet.
//!
//! A packet costs the kernel about the same at any length, and far more than the system call that
//! passes it. So a compound saves more than `sendmmsg` or segmentation offload can.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use mingle_wire::memberlist::{self, COMPOUND_OVERHEAD, PART_OVERHEAD};
use mingle_wire::{Checksum, Message};
use tokio::task;
use tokio::time::Instant;

use crate::sync::lock;

/// The receiver of a packet, and whether it understands checksums.
pub(crate) type Destination = (SocketAddr, Checksum);

/// The largest payload that every IPv4 path delivers. A short message must not get lost on a path
/// that drops long packets.
pub(crate) const BUNDLE_SIZE: usize = 508;

/// Tasks count as concurrent if their messages follow each other within this time.
const CONCURRENT: Duration = Duration::from_millis(1);

/// Collects the messages of concurrent tasks. A task that sends alone never waits.
#[derive(Debug, Default)]
pub(crate) struct Bundler(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Sent>,
    open: Option<Bundle>,
    /// The number of bundles so far.
    count: u64,
    /// Reused to save an allocation.
    encoded: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    to: Destination,
    by: Option<task::Id>,
    at: Instant,
    /// `true` if the message was added to those of other tasks. The last task to add one may be the
    /// first to run again, and must then wait for the others too.
    has_company: bool,
}

/// The body of a packet with one or more user messages.
#[derive(Debug)]
pub(crate) struct Bundle {
    pub(crate) to: Destination,
    pub(crate) body: Vec<u8>,
    number: u64,
}

impl Bundler {
    /// Adds a message to a bundle of at most `room` bytes, if another task has just sent to the same
    /// address. Otherwise it returns `None`, and the caller sends the message. `send` gets each bundle
    /// that this caller has to send.
    pub(crate) fn add<F: Fn(&Bundle)>(
        &self,
        to: Destination,
        payload: &[u8],
        room: usize,
        send: F,
    ) -> Option<Pending<'_, F>> {
        // The byte is the type of the message.
        let length = PART_OVERHEAD + 1 + payload.len();
        if COMPOUND_OVERHEAD + 2 * length > room {
            return None;
        }
        let this = Sent { to, by: task::try_id(), at: Instant::now(), has_company: false };
        let mut state = lock(&self.0);
        state.last.replace(this).filter(|last| last.is_concurrent(&this))?;
        // The body may still be a bare message, without the overhead of a compound.
        let needed = COMPOUND_OVERHEAD + PART_OVERHEAD + length;
        let closed = state.open.take_if(|open| open.to != to || open.body.len() + needed > room);
        state.last = Some(Sent { has_company: state.open.is_some() || closed.is_some(), ..this });
        let number = state.append(to, payload, room);
        drop(state);
        closed.iter().for_each(&send);
        Some(Pending { bundler: self, number, send })
    }
}

impl State {
    /// Returns the number of the bundle that has the message.
    fn append(&mut self, to: Destination, payload: &[u8], room: usize) -> u64 {
        let open = self.open.get_or_insert_with(|| {
            self.count += 1;
            Bundle { to, body: Vec::with_capacity(room), number: self.count }
        });
        self.encoded.clear();
        Message::User(payload).encode(&mut self.encoded);
        memberlist::append_part(&mut open.body, &self.encoded);
        open.number
    }
}

impl Sent {
    fn is_concurrent(&self, next: &Self) -> bool {
        self.to == next.to
            && (self.by != next.by || self.has_company)
            && next.at.duration_since(self.at) < CONCURRENT
    }
}

/// A message in a bundle. Dropping it sends the bundle, so a cancelled task leaves nothing behind.
pub(crate) struct Pending<'a, F: Fn(&Bundle)> {
    bundler: &'a Bundler,
    number: u64,
    send: F,
}

impl<F: Fn(&Bundle)> Drop for Pending<'_, F> {
    fn drop(&mut self) {
        let bundle = lock(&self.bundler.0).open.take_if(|open| open.number == self.number);
        bundle.iter().for_each(&self.send);
    }
}
