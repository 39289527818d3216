//! The task that requests a lease, renews it and releases it.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::random;
use mingle::host::runtime::sleep;
use mingle_leases::{Claim, Name, Reply, Ticket};
use tokio::sync::watch;

use crate::error::Error;
use crate::messages::Order;
use crate::node::Node;
use crate::node::calls::{apply, poll};
use crate::node::releases::{self, Lease};

/// A lease, shared by its handle and its task.
#[derive(Clone)]
pub(super) struct Keeper {
    node: Arc<Node>,
    pub(super) state: watch::Sender<State>,
}

pub(super) struct State {
    pub(super) claim: Claim,
    /// The reason why the claim has ended, unless its time ran out.
    reason: Option<Error>,
    /// `true` when the handle is gone.
    pub(super) is_dropped: bool,
    /// `false` if the lease was refused or released, or if another process takes it over.
    pub(super) needs_release: bool,
}

/// The longest sleep. tokio's clock stops while the machine is suspended, but leases run on.
const LONGEST_SLEEP: Duration = Duration::from_millis(500);
/// The most requests for one lease. A client whose replies all come too late must not block others.
const MAX_REQUESTS: u32 = 5;

pub(super) fn new_ticket() -> Ticket {
    Ticket(u128::from(random()) << 64 | u128::from(random()))
}

/// Checks that this node has the tag of an election's group.
pub(super) fn check_group(node: &Node, name: &Name) -> Result<(), Error> {
    match name.group.clone() {
        Some((tag, value)) if node.cluster.local().tags().get(&tag) != Some(&value) => {
            Err(Error::NotInGroup { tag, value })
        }
        Some(_) | None => Ok(()),
    }
}

/// Ends the claim if the node's runtime ends, because nothing renews it afterwards.
struct OnEnd(Keeper);

impl Drop for OnEnd {
    fn drop(&mut self) {
        self.0.end(Error::Closed);
    }
}

impl Keeper {
    pub(super) fn start(node: &Arc<Node>, claim: Claim) -> Self {
        // A closing council sends no request, and a program that retries must not prolong the shutdown.
        let needs_release = claim.deadline().is_some() || !*node.closing.borrow();
        let state = State { claim, reason: None, is_dropped: false, needs_release };
        let keeper = Self { node: Arc::clone(node), state: watch::Sender::new(state) };
        let duty = needs_release.then(|| node.releases.duty());
        let (on_end, closing) = (OnEnd(keeper.clone()), node.closing.subscribe());
        node.cluster.runtime().spawn(async move {
            on_end.0.run(closing, duty).await;
            drop(on_end);
        });
        keeper
    }

    /// The council waits for all receivers of `closing` before it stops.
    async fn run(&self, mut closing: watch::Receiver<bool>, _duty: Option<Arc<()>>) {
        let mut state = self.state.subscribe();
        let keep = async {
            tokio::select! {
                why = self.renew() => self.end(why),
                () = self.renew_overdue() => {}
                _ = self.ended() => {}
            }
            // The program may still be working, so the lease is only released with its handle.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            _ = closing.wait_for(|is_closing| *is_closing) => {}
            _ = state.wait_for(|state| state.is_dropped) => {}
            () = keep => {}
        }
        self.end(Error::Closed);
        if self.state.borrow().needs_release {
            // A release that fails is queued.
            let _ = self.release().await;
        }
    }

    async fn renew(&self) -> Error {
        let mut requests = 0..MAX_REQUESTS;
        loop {
            let claim = self.state.borrow().claim.clone();
            if claim.deadline().is_some() {
                tokio::select! {
                    () = self.sleep_until(claim.due()) => {}
                    () = self.await_grant(claim.ticket()) => {}
                }
            } else if requests.next().is_none() {
                return Error::TimedOut;
            }
            let renewed = self.send(&claim).await;
            match renewed {
                // A lease that exists outlasts a short loss of the majority.
                Err(Error::NoMajority { .. } | Error::TimedOut) if claim.deadline().is_some() => {}
                Err(error) => return error,
                Ok(()) => {}
            }
        }
    }

    /// Starts the next renewal on time while the last one is still on its way. A lease counts from the start of
    /// a renewal, so two slow ones in a row would use it up. Never returns.
    async fn renew_overdue(&self) {
        let interval = self.state.borrow().claim.request().ttl / 5;
        loop {
            let claim = self.state.borrow().claim.clone();
            let due = claim.due().max(self.now().saturating_sub(interval / 2));
            self.sleep_until(due + interval).await;
            if claim.deadline().is_some() && claim.due() == self.state.borrow().claim.due() {
                // `renew` runs into the same errors.
                let _ = self.send(&claim).await;
            }
        }
    }

    async fn send(&self, claim: &Claim) -> Result<(), Error> {
        check_group(&self.node, &claim.request().name)?;
        let (sent, is_first) = (self.now(), claim.deadline().is_none());
        let refusal = match apply(&self.node, claim.command()).await? {
            Reply::Holder(Some(holder)) => Error::Busy(holder),
            Reply::Full => Error::Full,
            // An earlier copy of the request was refused or has expired, and its reply got lost.
            Reply::Ended if is_first => {
                let claim = Claim::new(new_ticket(), claim.request().clone());
                self.state.send_modify(|state| state.claim = claim);
                return Ok(());
            }
            // After an election, little of the lease may be left. Asking again renews it.
            _ if is_first && self.now() > sent + claim.request().ttl / 2 => return Ok(()),
            reply => {
                self.state.send_modify(|state| state.claim.handle(sent, self.now(), &reply));
                return Ok(());
            }
        };
        self.state.send_modify(|state| state.needs_release = false);
        Err(refusal)
    }

    /// Notes the fence as soon as the lease is the holder. Returns only if the lease seems to be gone.
    async fn await_grant(&self, ticket: Ticket) {
        while self.fence().is_none() {
            match poll(&self.node, Order::AwaitGrant(ticket)).await {
                Some(Reply::Lease(_, Some(fence))) => {
                    self.state.send_modify(|state| state.claim.granted(fence));
                    break;
                }
                // A leader that has just started may not have applied the request yet.
                Some(Reply::Ended) => return,
                Some(_) | None => {}
            }
        }
        std::future::pending::<()>().await;
    }

    pub(super) fn end(&self, why: Error) {
        self.state.send_modify(|state| {
            if !state.claim.has_ended(self.now()) {
                state.reason = Some(why);
            }
            state.claim.end();
        });
    }

    pub(super) async fn release(&self) -> Result<(), Error> {
        self.end(Error::Lost);
        let claim = self.state.borrow().claim.clone();
        let lease = if claim.deadline().is_some() { Lease::Granted } else { Lease::Requested };
        releases::end(&self.node, claim.ticket(), lease).await?;
        self.state.send_modify(|state| state.needs_release = false);
        Ok(())
    }

    pub(super) fn fence(&self) -> Option<u64> {
        self.state.borrow().claim.fence(self.now())
    }

    /// Waits until the claim has ended. It reads the clock itself, so it does not depend on the task.
    pub(super) async fn ended(&self) -> Error {
        let mut changes = self.state.subscribe();
        loop {
            let deadline = {
                let state = changes.borrow_and_update();
                if state.claim.has_ended(self.now()) {
                    return state.reason.clone().unwrap_or(Error::Lost);
                }
                state.claim.deadline()
            };
            tokio::select! {
                _ = changes.changed() => {}
                () = self.sleep_until(deadline.unwrap_or(Duration::MAX)) => {}
            }
        }
    }

    async fn sleep_until(&self, time: Duration) {
        while self.now() < time {
            sleep(time.saturating_sub(self.now()).min(LONGEST_SLEEP)).await;
        }
    }

    fn now(&self) -> Duration {
        self.node.cluster.uptime()
    }
}
