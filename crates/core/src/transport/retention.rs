//! Decides how long an idle connection stays open.
//!
//! A connection to a neighbour lasts. Any other one closes soon, because most carry a single probe or
//! broadcast. If the peer is needed again within a minute, that was a mistake, and the next
//! connection stays for the usual time of its transport.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::peers::MAX_PEERS;
use crate::sync::lock;

/// The time without use after which a [`Need::Passing`] connection closes.
pub(super) const LINGER: Duration = Duration::from_secs(2);
/// The time for which the end of a connection is remembered.
const MEMORY: Duration = Duration::from_secs(60);

/// The neighbours of a node, and the peers to which it had a connection a short time ago.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// `None` unless the node keeps neighbours.
    neighbours: watch::Sender<Option<Vec<SocketAddr>>>,
    /// The oldest first.
    ended: Mutex<VecDeque<(SocketAddr, Instant)>>,
}

/// The node's need for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// The peer is a neighbour.
    Lasting,
    /// The peer is likely to be used again.
    Repeated,
    /// The peer is unlikely to be used again.
    Passing,
}

/// Follows the need for one connection. Dropping it notes the end of that connection.
#[derive(Debug)]
pub(super) struct Tenure<'a> {
    retention: &'a Retention,
    neighbours: watch::Receiver<Option<Vec<SocketAddr>>>,
    peer: SocketAddr,
    is_repeated: bool,
}

impl Retention {
    /// See [`Transport::keep_connections`](super::Transport::keep_connections).
    pub(super) fn keep(&self, neighbours: &[SocketAddr]) {
        let mut sorted = neighbours.to_vec();
        sorted.sort_unstable();
        self.neighbours.send_if_modified(|kept| kept.replace(sorted) != *kept);
    }

    /// Notes that a connection to a peer has opened.
    pub(super) fn begin(&self, peer: SocketAddr) -> Tenure<'_> {
        let mut ended = lock(&self.ended);
        ended.retain(|(_, at)| at.elapsed() < MEMORY);
        ended.shrink_to_fit();
        let is_repeated = ended.iter().any(|&(other, _)| other == peer);
        Tenure { retention: self, neighbours: self.neighbours.subscribe(), peer, is_repeated }
    }
}

impl Tenure<'_> {
    pub(super) fn need(&mut self) -> Need {
        match &*self.neighbours.borrow_and_update() {
            Some(neighbours) if neighbours.contains(&self.peer) => Need::Lasting,
            Some(_) if !self.is_repeated => Need::Passing,
            Some(_) | None => Need::Repeated,
        }
    }

    /// Waits until the need may differ from the last one that [`Self::need`] returned.
    pub(super) async fn changed(&mut self) {
        self.neighbours.changed().await.expect("the sender outlives this borrow of it");
    }
}

impl Drop for Tenure<'_> {
    fn drop(&mut self) {
        let mut ended = lock(&self.retention.ended);
        ended.retain(|&(other, _)| other != self.peer);
        if ended.len() >= MAX_PEERS {
            ended.pop_front();
        }
        ended.push_back((self.peer, Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], u16::try_from(port).unwrap()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_returns_within_a_minute_is_needed_repeatedly() {
        let retention = Retention::default();
        assert_eq!(retention.begin(at(3)).need(), Need::Repeated, "without neighbours");
        retention.keep(&[at(1)]);
        assert_eq!(retention.begin(at(1)).need(), Need::Lasting);
        assert_eq!(retention.begin(at(2)).need(), Need::Passing);
        assert_eq!(retention.begin(at(2)).need(), Need::Repeated);
        tokio::time::advance(MEMORY).await;
        assert_eq!(retention.begin(at(2)).need(), Need::Passing);
    }

    #[test]
    fn the_oldest_end_is_forgotten_first() {
        let retention = Retention::default();
        retention.keep(&[]);
        (0..=MAX_PEERS).for_each(|port| drop(retention.begin(at(port))));
        assert_eq!(retention.begin(at(1)).need(), Need::Repeated);
        assert_eq!(retention.begin(at(0)).need(), Need::Passing);
    }
}
