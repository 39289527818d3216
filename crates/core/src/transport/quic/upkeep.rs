//! Keeps a connection open while it is needed, and gives it up early if it is not. quinn's own
//! settings apply to all connections alike.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use tokio_rustls::rustls::Side;

use super::connection::{Link, Peer};
use crate::host::runtime::sleep_until;
use crate::sync::lock;
use crate::transport::peers::Peers;
use crate::transport::retention::{LINGER, Need, Retention};

/// The pause between two checks of a connection that stays; a quarter of its idle time.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// The time without a datagram from a neighbour after which the dialer sends a sign of life.
const QUIET: Duration = Duration::from_secs(10);
/// The pause between two checks of a connection that may close soon.
const STEP: Duration = Duration::from_millis(500);
/// The time between giving up a connection and closing it. Closing discards what is on its way, so
/// the peer must have given it up too.
const GRACE: Duration = Duration::from_secs(1);

/// Returns when the connection should be closed. `side` is that of the peer.
pub(super) async fn run(
    link: &Arc<Link>,
    side: Side,
    retention: &Retention,
    peers: &Mutex<Peers<Peer>>,
    peer: SocketAddr,
) {
    let mut tenure = retention.begin(peer);
    let (mut checked, mut given_up) = (Instant::now(), None);
    let (mut used, mut heard) = (Counter::new(checked), Counter::new(checked));
    loop {
        let need = tenure.need();
        let is_passing = need == Need::Passing && !link.has_streams();
        tokio::select! {
            () = tenure.changed() => continue,
            () = sleep_until(checked + if is_passing { STEP } else { KEEP_ALIVE }) => {}
        }
        checked = Instant::now();
        let (uses, datagrams) = counts(link);
        let (unused, quiet) = (used.unchanged(uses, checked), heard.unchanged(datagrams, checked));
        let is_current = || lock(peers).get(peer).is_some_and(|state| state.uses(link));
        let is_due = need == Need::Lasting && side == Side::Server && quiet >= QUIET;
        // Each use begins the grace anew, because the peer has not given up the connection then.
        given_up = given_up.filter(|_| unused >= LINGER);
        if link.has_streams() || is_due && is_current() {
            link.keep_alive().await;
        } else if is_passing && unused >= LINGER {
            if checked - *given_up.get_or_insert(checked) >= GRACE {
                return;
            }
            if let Some(state) = lock(peers).get(peer) {
                state.end(link);
            }
        }
    }
}

/// Returns the number of frames with packets or data in both directions, and of received datagrams.
fn counts(link: &Link) -> (u64, u64) {
    let stats = link.connection.stats();
    let uses = [stats.frame_tx, stats.frame_rx].map(|frames| frames.datagram + frames.stream);
    (uses[0] + uses[1], stats.udp_rx.datagrams)
}

/// A count, and the time at which it was first seen.
struct Counter {
    count: u64,
    since: Instant,
}

impl Counter {
    const fn new(since: Instant) -> Self {
        Self { count: 0, since }
    }

    /// Notes the count, and returns for how long it has not changed.
    fn unchanged(&mut self, count: u64, now: Instant) -> Duration {
        if count != self.count {
            *self = Self { count, since: now };
        }
        now - self.since
    }
}
