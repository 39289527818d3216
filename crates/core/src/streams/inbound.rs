//! Limits and schedules the streams that peers open. A source with many or slow streams does not
//! block the others.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::sync::lock;

/// The most open streams, apart from those that stay open for messages. Further ones wait in the
/// system's queue.
const MAX_OPEN: usize = 512;
/// The most streams that are being answered.
const MAX_ANSWERED: usize = 128;
/// The time that a stream stays open at least, even if others are waiting.
const GRACE: Duration = Duration::from_secs(2);

/// The streams that peers opened. Newer ones have higher numbers.
#[derive(Debug, Default)]
pub(crate) struct Inbound(Mutex<BTreeMap<u64, Stream>>);

#[derive(Debug)]
struct Stream {
    source: Source,
    since: Instant,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// Its message is incomplete.
    Reading,
    /// Its message is complete, and waits to be answered.
    Waiting(oneshot::Sender<()>),
    /// Its message is being answered. It stays in this stage until it is closed.
    Answered,
}

/// The part of an address that identifies a machine. An IPv6 host can use a whole /64 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source(IpAddr);

impl Source {
    fn of(peer: SocketAddr) -> Self {
        match peer.ip().to_canonical() {
            ip @ IpAddr::V4(_) => Self(ip),
            IpAddr::V6(ip) => {
                let network = ip.to_bits() & !u128::from(u64::MAX);
                Self(Ipv6Addr::from_bits(network).into())
            }
        }
    }
}

/// The slot of an open stream. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Entry {
    inbound: Arc<Inbound>,
    number: u64,
}

impl Inbound {
    /// Returns `true` if another stream may be accepted.
    pub(crate) fn has_room(&self) -> bool {
        let streams = lock(&self.0);
        streams.len() < MAX_OPEN || expendable(&streams).is_some()
    }

    /// Adds an accepted stream. If there are too many, also returns the number of the one to close.
    pub(crate) fn enter(self: &Arc<Self>, number: u64, peer: SocketAddr) -> (Entry, Option<u64>) {
        let mut streams = lock(&self.0);
        let closed = if streams.len() < MAX_OPEN { None } else { expendable(&streams) };
        if let Some(closed) = closed {
            streams.remove(&closed);
        }
        let (source, since) = (Source::of(peer), Instant::now());
        streams.insert(number, Stream { source, since, stage: Stage::Reading });
        (Entry { inbound: Arc::clone(self), number }, closed)
    }
}

impl Entry {
    /// Waits until the stream's message may be answered.
    pub(crate) async fn turn(&self) {
        let (grant, granted) = oneshot::channel();
        {
            let mut streams = lock(&self.inbound.0);
            match streams.get_mut(&self.number) {
                Some(Stream { stage: Stage::Answered, .. }) | None => return,
                Some(stream) => stream.stage = Stage::Waiting(grant),
            }
            grant_turns(&mut streams);
        }
        // This fails only for a stream that is being closed to make room.
        let _ = granted.await;
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut streams = lock(&self.inbound.0);
        streams.remove(&self.number);
        grant_turns(&mut streams);
    }
}

/// Returns the stream to close when there are too many. It is one of the source with the most
/// streams: the oldest whose message is incomplete, or else the last in line to be answered.
fn expendable(streams: &BTreeMap<u64, Stream>) -> Option<u64> {
    let mut by_source = BTreeMap::<Source, usize>::new();
    for stream in streams.values() {
        *by_source.entry(stream.source).or_default() += 1;
    }
    let (&most, _) = by_source.iter().max_by_key(|&(_, count)| count)?;
    let is_old = |stream: &Stream| stream.source == most && stream.since.elapsed() >= GRACE;
    let old = || streams.iter().filter(|(_, stream)| is_old(stream));
    let slowest = old().find(|(_, stream)| matches!(stream.stage, Stage::Reading));
    let last = || old().rfind(|(_, stream)| matches!(stream.stage, Stage::Waiting(_)));
    slowest.or_else(last).map(|(&number, _)| number)
}

/// Lets waiting streams be answered, first those of the source with the fewest turns. A source
/// never gets more turns than remain for others, so that another source's first stream need not
/// wait.
fn grant_turns(streams: &mut BTreeMap<u64, Stream>) {
    while streams.values().any(|stream| matches!(stream.stage, Stage::Waiting(_))) {
        let mut turns = BTreeMap::<Source, usize>::new();
        for stream in streams.values().filter(|stream| matches!(stream.stage, Stage::Answered)) {
            *turns.entry(stream.source).or_default() += 1;
        }
        let free = MAX_ANSWERED.saturating_sub(turns.values().sum());
        let waiting =
            streams.iter().filter(|(_, stream)| matches!(stream.stage, Stage::Waiting(_)));
        let candidates = waiting
            .map(|(&number, stream)| (turns.get(&stream.source).copied().unwrap_or(0), number));
        let Some((_, next)) = candidates.filter(|&(turns, _)| turns < free).min() else { return };
        let Some(stream) = streams.get_mut(&next) else { return };
        if let Stage::Waiting(grant) = std::mem::replace(&mut stream.stage, Stage::Answered) {
            // If the stream has just ended, dropping its entry frees the turn.
            let _ = grant.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    const MANY: &str = "192.0.2.1:4000";
    const OTHER: &str = "127.0.0.1:4000";

    fn enter(inbound: &Arc<Inbound>, number: u64, peer: &str) -> (Entry, Option<u64>) {
        inbound.enter(number, peer.parse().unwrap())
    }

    /// Returns how many streams may be answered.
    fn granted<F: Future<Output = ()>>(turns: &mut [Pin<Box<F>>]) -> usize {
        let mut context = Context::from_waker(Waker::noop());
        let polled = turns.iter_mut().map(|turn| turn.as_mut().poll(&mut context));
        polled.filter(Poll::is_ready).count()
    }

    #[test]
    fn a_source_with_many_streams_leaves_turns_to_others() {
        let inbound = Arc::<Inbound>::default();
        let many: Vec<_> = (0..300).map(|number| enter(&inbound, number, MANY).0).collect();
        let mut turns: Vec<_> = many.iter().map(|entry| Box::pin(entry.turn())).collect();
        assert_eq!(granted(&mut turns), MAX_ANSWERED / 2);
        let other = enter(&inbound, 300, OTHER).0;
        assert_eq!(granted(&mut [Box::pin(other.turn())]), 1, "at once");
    }

    #[test]
    fn waiting_streams_are_answered_in_order() {
        let inbound = Arc::<Inbound>::default();
        let mut many: Vec<_> = (0..200).map(|number| enter(&inbound, number, MANY).0).collect();
        let last = many.split_off(MAX_ANSWERED / 2);
        let mut first: Vec<_> = many.iter().map(|entry| Box::pin(entry.turn())).collect();
        let mut turns: Vec<_> = last.iter().map(|entry| Box::pin(entry.turn())).collect();
        assert_eq!((granted(&mut first), granted(&mut turns)), (MAX_ANSWERED / 2, 0));
        drop(first);
        many.truncate(MAX_ANSWERED / 2 - 2);
        assert_eq!((granted(&mut turns[..2]), granted(&mut turns[2..])), (2, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_stream_of_the_largest_source_is_closed_to_make_room() {
        let inbound = Arc::<Inbound>::default();
        let _other = enter(&inbound, 0, OTHER);
        let last = MAX_OPEN as u64;
        let _many: Vec<_> = (1..last).map(|number| enter(&inbound, number, MANY)).collect();
        assert!(!inbound.has_room(), "all streams are too new to be closed");
        tokio::time::advance(GRACE).await;
        assert!(inbound.has_room());
        assert_eq!(enter(&inbound, last, OTHER).1, Some(1));
    }

    #[test]
    fn an_ipv6_network_is_one_source() {
        let source = |ip: &str| Source::of(SocketAddr::new(ip.parse().unwrap(), 1));
        assert_eq!(source("2001:db8::1"), source("2001:db8::ffff:0:0:1"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_ne!(source("192.0.2.1"), source("192.0.2.2"));
        assert_ne!(source("::ffff:192.0.2.1"), source("::ffff:192.0.2.2"));
        assert_eq!(source("::ffff:192.0.2.1"), source("192.0.2.1"));
    }
}
