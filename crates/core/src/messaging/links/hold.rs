//! Holds a test back while its member seems to be paused.
//!
//! The host of a paused process accepts connections, and keeps all that arrives. If every member sent
//! its retries and relayed trials, that backlog would keep a slow process from refuting its suspicion.

use std::sync::OnceLock;
use std::time::Duration;

use mingle_wire::State;
use tokio::time::Instant;

use crate::history::member::Member;
use crate::host::runtime::timeout;
use crate::shared::Shared;
use crate::streams::routes::PATIENCE;
use crate::sync::Flag;

/// A pause that lasts longer raises a suspicion. Without one, other members get responses, so a firewall
/// must have let only the handshake through.
const UNSUSPECTED: Duration = Duration::from_secs(2);

pub(super) struct Hold {
    /// The time at which the member's host has accepted the direct connection.
    began: OnceLock<Instant>,
    released: Flag,
}

impl Hold {
    pub(super) fn new() -> Self {
        Self { began: OnceLock::new(), released: Flag::new() }
    }

    pub(super) fn begin(&self) {
        self.began.get_or_init(Instant::now);
    }

    /// Notes that the process has responded, or that the connection has ended.
    pub(super) fn release(&self) {
        self.released.settle(true);
    }

    /// Returns as soon as the test may send more.
    pub(super) async fn wait(&self, shared: &Shared, member: &Member) {
        let Some(began) = self.began.get() else { return };
        while began.elapsed() < UNSUSPECTED || is_suspect(shared, member.name()) {
            if timeout(PATIENCE, self.released.wait()).await.is_ok() {
                return;
            }
        }
    }
}

pub(super) fn is_suspect(shared: &Shared, member: &str) -> bool {
    shared.published.live_member(member).is_some_and(|it| it.state == State::Suspect)
}
