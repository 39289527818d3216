//! The peers to which a transport keeps connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

/// Up to 256 peers. For another one, the one that was not used for the longest time is removed.
#[derive(Debug)]
pub(super) struct Peers<T>(BTreeMap<SocketAddr, (T, Instant)>);

pub(super) const MAX_PEERS: usize = 256;
/// The time for which a failure to connect is remembered at least.
const UNUSED: Duration = Duration::from_secs(30);

impl<T> Default for Peers<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Default> Peers<T> {
    /// Returns a peer, which is new if necessary, and the one that was removed for it.
    pub(super) fn enter(&mut self, at: SocketAddr) -> (&mut T, Option<T>) {
        let is_full = self.0.len() >= MAX_PEERS && !self.0.contains_key(&at);
        let removed = if is_full { self.remove_oldest() } else { None };
        let (peer, used) = self.0.entry(at).or_insert_with(|| (T::default(), Instant::now()));
        *used = Instant::now();
        (peer, removed)
    }

    pub(super) fn get(&mut self, at: SocketAddr) -> Option<&mut T> {
        self.0.get_mut(&at).map(|(peer, _)| peer)
    }

    pub(super) fn remove(&mut self, at: SocketAddr) -> Option<T> {
        self.0.remove(&at).map(|(peer, _)| peer)
    }

    /// Removes the peers that have no connection, and to which nothing was sent for a while.
    /// Otherwise the addresses of dead members would stay until the limit is reached.
    pub(super) fn sweep(&mut self, is_unconnected: impl Fn(&T) -> bool) {
        self.0.retain(|_, (peer, used)| used.elapsed() < UNUSED || !is_unconnected(peer));
    }

    fn remove_oldest(&mut self) -> Option<T> {
        let (&oldest, _) = self.0.iter().min_by_key(|(_, (_, used))| *used)?;
        self.remove(oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unused_peers_without_a_connection_are_swept() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut peers = Peers::<bool>::default();
        *peers.enter(at(1)).0 = true;
        peers.enter(at(2));
        tokio::time::advance(UNUSED).await;
        peers.enter(at(3));
        peers.sweep(|is_connected| !is_connected);
        assert_eq!([1, 2, 3].map(|port| peers.get(at(port)).is_some()), [true, false, true]);
    }

    #[test]
    fn the_peer_that_was_not_used_for_the_longest_time_makes_room() {
        let at = |n: usize| SocketAddr::from(([10, 0, 0, 1], u16::try_from(n).unwrap()));
        let mut peers = Peers::default();
        for n in 0..MAX_PEERS {
            let (peer, removed) = peers.enter(at(n));
            *peer = n;
            assert_eq!(removed, None);
        }
        peers.enter(at(0));
        assert_eq!(peers.enter(at(MAX_PEERS)).1, Some(1));
        assert_eq!(peers.get(at(0)), Some(&mut 0));
        assert_eq!(peers.get(at(1)), None);
    }
}
