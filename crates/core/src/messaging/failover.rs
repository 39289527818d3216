//! Moves a call for any one member of a group away from a member that is silent.
//!
//! Silence may only be distance. A call therefore stays with its member until another member has
//! responded to a ping, and it never moves once its member may have received it.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::State;

use super::sessions::pool;
use super::{Messaging, Target, supports_messages};
use crate::driver::Handle;
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, sleep, timeout};

/// The silence after which other members are pinged, besides the time for the handshakes.
const PATIENCE: Duration = Duration::from_millis(250);
/// The time limit of a call, divided by this, is what one silent member may use up.
pub(super) const SHARES: u32 = 5;

/// A call that is on its way to one member.
pub(super) trait Withdraw: Sync {
    fn progress(&self) -> Progress;

    /// Ends the call if it is [`Progress::Stuck`]. After `true`, the member can never receive it.
    fn withdraw(&self) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The call is not sent completely, and the member is silent.
    Stuck,
    Sending,
    /// The member may have the call.
    Sent,
}

/// The members that may still take a call, the best first.
pub(super) struct Candidates<'c> {
    node: &'c Handle,
    messaging: &'c Arc<Messaging>,
    members: VecDeque<Arc<Member>>,
    within: Duration,
    /// Doubles with each search, so that a call settles if all members are slow.
    backoff: u32,
}

impl<'c> Candidates<'c> {
    pub(super) fn new(
        node: &'c Handle,
        messaging: &'c Arc<Messaging>,
        target: &Target,
        within: Duration,
    ) -> Self {
        let mut members = messaging.best(target);
        // A silent member soon has the fewest open calls, and would attract all new ones.
        members.sort_by_cached_key(|it| {
            (it.is_leaving(), it.state == State::Suspect || messaging.sessions.is_silent(it.name()))
        });
        Self { node, messaging, members: members.into(), within, backoff: 1 }
    }

    pub(super) fn pop(&mut self) -> Option<Arc<Member>> {
        self.members.pop_front()
    }

    /// Waits for the result of a call. Returns `None` if the call was withdrawn in favour of the next
    /// candidate. Its member then becomes the last candidate, because all others may reject the call.
    pub(super) async fn supervise<T>(
        &mut self,
        member: &Arc<Member>,
        call: &dyn Withdraw,
        result: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        if self.members.is_empty() {
            return Some(result.await);
        }
        tokio::select! {
            biased;
            result = result => Some(result),
            () = self.replace(member, call) => None,
        }
    }

    async fn replace(&mut self, member: &Arc<Member>, call: &dyn Withdraw) {
        let share = (self.within / SHARES).max(Duration::from_millis(1));
        let patience = share.min(PATIENCE + member.round_trips.measured_handshakes());
        loop {
            sleep(patience * self.backoff).await;
            match call.progress() {
                Progress::Stuck => self.backoff = self.backoff.saturating_mul(2),
                Progress::Sending => continue,
                Progress::Sent => return pending().await,
            }
            if let Some(index) = self.find_responsive(call, patience).await
                && call.withdraw()
            {
                self.members.rotate_left(index);
                return self.members.push_back(Arc::clone(member));
            }
        }
    }

    /// Pings the candidates in waves that double in size. Returns the index of the first to respond.
    async fn find_responsive(&self, call: &dyn Withdraw, pause: Duration) -> Option<usize> {
        let (mut pings, mut next) = (JoinSet::new(), 0);
        while call.progress() == Progress::Stuck && (next < self.members.len() || !pings.is_empty())
        {
            for (index, member) in self.members.iter().enumerate().skip(next).take(next + 1) {
                if member.name() == self.node.shared.published.name {
                    return Some(index);
                }
                next = index + 1;
                let (node, messaging) = (self.node.clone(), Arc::clone(self.messaging));
                let (member, within) = (Arc::clone(member), self.within);
                pings.spawn(async move {
                    let ping = pool::ping(&messaging.sessions, &node, &member, within);
                    (supports_messages(&member) && ping.await).then_some(index)
                });
            }
            if let Ok(Some(Ok(Some(index)))) = timeout(pause, pings.join_next()).await {
                return Some(index);
            }
        }
        None
    }
}
