//! Dials a member on its present route.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::relay;
use super::routes::{Connections, PATIENCE, Route};
use crate::history::member::Member;
use crate::host::runtime::timeout;
use crate::shared::Shared;
use crate::transport::AnyStream;

/// The longest wait for another relay.
const RELAY_CHANGE: Duration = Duration::from_secs(3);

/// Connects to a member directly, or through the relay with this name.
pub(crate) async fn connect(
    shared: &Arc<Shared>,
    member: &Member,
    relay: Option<&str>,
) -> io::Result<AnyStream> {
    match relay {
        Some(relay) => Box::pin(relay::dial(shared, relay, member.name())).await,
        None => shared.traffic.connector.dial(member.address()).await,
    }
}

/// Makes an attempt through the member's relay, if it has one, and again whenever that changes. A slow or
/// failed attempt causes a test of the link. An attempt must send nothing that may not arrive twice.
pub(crate) async fn follow<T, F: Future<Output = io::Result<T>>>(
    shared: &Shared,
    member: &Member,
    attempt: impl Fn(Option<Arc<str>>) -> F,
) -> io::Result<T> {
    let (routes, name) = (&shared.traffic.routes, member.name());
    loop {
        routes.change(name, |route| route.used = tokio::time::Instant::now());
        let before = routes.connections(name);
        let result = tokio::select! {
            biased;
            result = attempt(before.relay().cloned()) => result,
            () = rerouted(shared, member, before.relay()) => continue,
        };
        if result.is_err() || before == Connections::Blocked {
            routes.doubt(member);
        }
        if result.is_ok() || before == Connections::Blocked || !shared.traffic.relaying.is_on {
            return result;
        }
        // A firewall that rejects connections looks like a crash, until a relay has tried too. A relay that
        // has failed may have passed the test that is running, so the next one counts.
        let (tests, limit) =
            if before.relay().is_some() { (2, RELAY_CHANGE) } else { (1, patience(member)) };
        let wanted = routes.read(name, |route| route.tests + tests);
        let is_tested = |route: Option<&Route>| {
            relay_of(route) != before.relay()
                || route.is_none_or(|route| Some(route.tests) >= wanted)
        };
        let _ = timeout(limit, routes.until(name, is_tested)).await;
        if routes.connections(name).relay() == before.relay() {
            return result;
        }
    }
}

/// Returns when the member's relay is no longer this one. The link is in doubt if the wait takes long.
pub(super) async fn rerouted(shared: &Shared, member: &Member, relay: Option<&Arc<str>>) {
    let routes = &shared.traffic.routes;
    let moved = || routes.until(member.name(), |route| relay_of(route) != relay);
    if timeout(patience(member), moved()).await.is_err() {
        routes.doubt(member);
        moved().await;
    }
}

fn relay_of(route: Option<&Route>) -> Option<&Arc<str>> {
    route?.connections.relay()
}

fn patience(member: &Member) -> Duration {
    PATIENCE + member.round_trips.measured_handshakes()
}
