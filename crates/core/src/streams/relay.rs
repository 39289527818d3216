//! Relays: a member copies the bytes of a stream between two members whose own link is broken.
//!
//! The relay announces each stream to its target, which then refuses to relay that stream again. So no
//! loop can form, and only a mingle node with the expected name ever receives the dialer's bytes.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_proto::Cidr;
use mingle_wire::messaging::{Accepted, Opening, SALT};
use mingle_wire::{Ack, Parties, Side, StreamMessage, memberlist};
use tokio::io::{AsyncWriteExt as _, BufReader, ReadHalf, WriteHalf, copy_buf, split};
use tracing::Span;

use super::exchange::Open;
use super::routes::DIALECT;
use crate::history::member::Member;
use crate::host::runtime::{sleep, timeout};
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;
use crate::transport::AnyStream;

/// The most streams that this node relays, in all and for one dialer. Each has two descriptors.
const MAX_STREAMS: usize = 256;
const MAX_PER_MEMBER: usize = 64;
/// The buffer for each direction of a stream.
const BUFFER: usize = 16 << 10;
/// The pause between checks that both ends are alive. A silent host would keep its slots for minutes.
const CHECK: Duration = Duration::from_secs(15);

/// The error of a relay that has reached one of its limits.
pub(crate) const FULL: io::ErrorKind = io::ErrorKind::QuotaExceeded;

#[derive(Debug)]
pub(crate) struct Relaying {
    /// `false` if this node neither uses a relay, nor is one, nor accepts streams from one.
    pub(crate) is_on: bool,
    cidrs_allowed: Vec<Cidr>,
    /// The number of relayed streams of each dialer.
    streams: Mutex<BTreeMap<String, usize>>,
}

impl Relaying {
    pub(crate) fn new(is_on: bool, cidrs_allowed: Vec<Cidr>) -> Self {
        Self { is_on, cidrs_allowed, streams: Mutex::default() }
    }

    pub(crate) fn allows(&self, ip: IpAddr) -> bool {
        self.cidrs_allowed.is_empty() || self.cidrs_allowed.iter().any(|cidr| cidr.contains(ip))
    }

    pub(crate) fn open_streams(&self) -> usize {
        lock(&self.streams).values().sum()
    }

    fn take_slot<'r>(&'r self, dialer: &'r str) -> Option<Slot<'r>> {
        let mut streams = lock(&self.streams);
        let has_room = streams.values().sum::<usize>() < MAX_STREAMS
            && streams.get(dialer).is_none_or(|&own| own < MAX_PER_MEMBER);
        has_room.then(|| {
            *streams.entry(dialer.to_owned()).or_default() += 1;
            Slot(self, dialer)
        })
    }
}

struct Slot<'r>(&'r Relaying, &'r str);

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut streams = lock(&self.0.streams);
        streams.entry(self.1.to_owned()).and_modify(|own| *own -= 1);
        streams.retain(|_, own| *own > 0);
    }
}

/// Opens a stream to a member through a relay. The member has received no message yet.
pub(super) async fn dial(shared: &Arc<Shared>, relay: &str, to: &str) -> io::Result<AnyStream> {
    let relay = shared.published.live_member(relay).ok_or(io::ErrorKind::HostUnreachable)?;
    // A refusal by the relay's machine must not look like one by the member's.
    let stream = request(shared, &relay, Opening::Relay { to }).await;
    stream.map_err(
        |error| if error.kind() == FULL { error } else { io::ErrorKind::HostUnreachable.into() },
    )
}

/// Connects directly, and returns the stream if the member accepts the opening.
async fn request(shared: &Arc<Shared>, to: &Member, opening: Opening<'_>) -> io::Result<AnyStream> {
    let (address, mut message) = (to.address(), Vec::new());
    let stream = shared.traffic.connector.dial(address).await?;
    let mut open = Open::new(stream, address, Side::Dialer, Arc::clone(shared), None, Span::none());
    // No records follow, so the salt has no use.
    let parties = Parties::new(to.name(), &shared.published.name);
    parties.encode_strict(Opening::NUMBER, &opening.encode(&[0; SALT]), &mut message);
    open.write(message).await?;
    let response = open.read_message().await.unwrap_or_default();
    let answer = match memberlist::decode_stream(&response) {
        Ok(StreamMessage::Ack(ack)) => Accepted::of(ack.seq),
        _ => None,
    };
    match answer {
        Some(Accepted::Yes) if open.decoder.buffered() == 0 => Ok(open.into_stream()),
        Some(Accepted::TooMany) => Err(FULL.into()),
        _ => Err(io::ErrorKind::HostUnreachable.into()),
    }
}

/// Returns the names in the first message of a stream, and its purpose.
pub(super) fn opening(body: &[u8]) -> Option<(Parties<'_>, Opening<'_>)> {
    let Ok(StreamMessage::Numbered { number: Opening::NUMBER, payload }) =
        memberlist::decode_stream(body)
    else {
        return None;
    };
    Some((memberlist::parties(body).unwrap_or_default(), Opening::decode(payload).ok()?.0))
}

/// Returns `true` if this node may take part in the relayed stream of this peer.
fn admits(open: &Open, parties: Parties<'_>) -> bool {
    let Shared { published, traffic, .. } = &*open.shared;
    traffic.relaying.is_on
        && traffic.relaying.allows(open.peer.ip())
        && parties.recipient == published.name
}

async fn respond(open: &mut Open, answer: Accepted) -> io::Result<()> {
    let mut ack = Vec::new();
    StreamMessage::Ack(Ack { seq: answer.number(), payload: &[] }).encode(&mut ack);
    open.write(ack).await
}

async fn refuse(open: &mut Open, answer: Accepted) -> io::Result<()> {
    open.shared.traffic.tallies.count(Tally::RelayedStreamsRejected);
    respond(open, answer).await?;
    open.stream.shutdown().await
}

/// Responds to a relay that announces a stream. Returns `true` if the dialer's first message follows.
pub(super) async fn arrive(open: &mut Open, parties: Parties<'_>) -> bool {
    if !admits(open, parties) {
        let _ = refuse(open, Accepted::NoSubscriber).await;
        return false;
    }
    respond(open, Accepted::Yes).await.is_ok()
}

/// Relays a stream to a member, until it ends.
pub(super) async fn forward(mut open: Open, parties: Parties<'_>, to: &str, within: Duration) {
    let (shared, from) = (Arc::clone(&open.shared), parties.sender);
    let Shared { published, traffic, .. } = &*shared;
    let is_suitable = |target: &Arc<Member>| {
        target.versions().dialect() >= Some(DIALECT)
            && traffic.relaying.allows(target.address().ip())
            && ![from, &published.name].contains(&to)
    };
    // A member that has just left still releases its locks, so its state does not matter.
    let is_admitted = admits(&open, parties) && published.timeline.member(from).is_some();
    let target = published.live_member(to).filter(|it| is_admitted && is_suitable(it));
    let Some(target) = target else {
        return drop(timeout(within, refuse(&mut open, Accepted::NoSubscriber)).await);
    };
    let Some(_slot) = traffic.relaying.take_slot(from) else {
        return drop(timeout(within, refuse(&mut open, Accepted::TooMany)).await);
    };
    let connected = async {
        let onward = tokio::select! {
            onward = request(&shared, &target, Opening::Relayed { from }) => onward.ok()?,
            // The dialer must wait for the response, so this means that it has given up.
            _ = open.fill() => return None,
        };
        respond(&mut open, Accepted::Yes).await.ok().map(|()| onward)
    };
    let Ok(Some(onward)) = timeout(within, connected).await else { return };
    traffic.tallies.count(Tally::StreamsRelayed);
    let ((from_dialer, to_dialer), (from_target, to_target)) =
        (split(open.into_stream()), split(onward));
    tokio::select! {
        _ = async { tokio::join!(pump(from_dialer, to_target), pump(from_target, to_dialer)) } => {}
        () = gone(&shared, [from, to]) => {}
    }
}

/// Copies one direction. Even after an error, the bytes that have arrived before must reach their reader.
async fn pump(from: ReadHalf<AnyStream>, mut to: WriteHalf<AnyStream>) {
    let _ = copy_buf(&mut BufReader::with_capacity(BUFFER, from), &mut to).await;
    let _ = timeout(CHECK, to.shutdown()).await;
}

/// Returns when one of these members has not been alive at two checks in a row.
async fn gone(shared: &Shared, members: [&str; 2]) {
    let mut misses = 0;
    while misses < 2 {
        sleep(CHECK).await;
        let are_live = members.iter().all(|name| shared.published.live_member(name).is_some());
        misses = if are_live { 0 } else { misses + 1 };
    }
}
