use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mingle_leases::{Claim, Command, Name, Reply, Request, Ticket, safe_time};

use super::Council;
use super::keeper::{Keeper, check_group, new_ticket};
use crate::error::Error;
use crate::node::Node;
use crate::node::calls::{apply, check};

/// A request for a lock or a lead, which is sent when you `await` it.
///
/// Dropping the future gives up the place in the line. The wait ends with [`Error::Lost`] if the
/// waiter's own lease is lost.
#[derive(Debug)]
#[must_use = "a lock is only requested when it is awaited"]
pub struct Locking {
    council: Council,
    request: Request,
}

impl Locking {
    pub(crate) fn new(council: &Council, name: Name) -> Self {
        let request = Request::new(name, council.node().cluster.name(), Duration::from_secs(10));
        Self { council: council.clone(), request }
    }

    /// Sets how long others wait after this process has crashed, from 1 s to 1 h. Default: 10 s.
    /// Below 2 s, the failure of the council's leader can cost the lock.
    pub const fn ttl(mut self, time: Duration) -> Self {
        self.request.ttl = time;
        self
    }

    /// Sets a text of up to 1024 bytes that others see with the holder, such as an address.
    pub fn value(mut self, value: impl Into<String>) -> Self {
        self.request.value = value.into();
        self
    }

    /// Fails with [`Error::Busy`] instead of waiting for another holder.
    pub const fn no_wait(mut self) -> Self {
        self.request.waits = false;
        self
    }
}

impl IntoFuture for Locking {
    type Output = Result<Lock, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(Lock::await_grant(self.council, Claim::new(new_ticket(), self.request)))
    }
}

/// A lock that this process holds, or the lead of an election.
///
/// It renews itself in the background, and is released when it is dropped.
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    keeper: Keeper,
    fence: u64,
    /// Keeps the council open.
    _council: Council,
}

impl Lock {
    async fn await_grant(council: Council, claim: Claim) -> Result<Self, Error> {
        check(&claim.command())?;
        // The handle exists from the start, so that a cancelled wait releases the lease.
        let keeper = Keeper::start(council.node(), claim);
        let mut lock = Self { keeper, fence: 0, _council: council };
        let mut changes = lock.keeper.state.subscribe();
        loop {
            if let Some(fence) = lock.keeper.fence() {
                lock.fence = fence;
                return Ok(lock);
            }
            tokio::select! {
                _ = changes.changed() => {}
                why = lock.lost() => return Err(why),
            }
        }
    }

    pub(crate) async fn resume(council: &Council, ticket: Ticket) -> Result<Self, Error> {
        let (node, sent) = (council.node(), council.node().cluster.uptime());
        let reply = apply(node, Command::Renew(ticket)).await?;
        let Reply::Lease(request, _) = &reply else { return Err(Error::Lost) };
        check_group(node, &request.name)?;
        let mut claim = Claim::new(ticket, request.clone());
        claim.handle(sent, node.cluster.uptime(), &reply);
        Self::await_grant(council.clone(), claim).await
    }

    /// Returns a number that is higher than that of every earlier holder. It is the term of a leader.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Returns `true` if no other process can be the holder at this moment. Once it has returned
    /// `false`, it always does.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.keeper.fence().is_some()
    }

    /// Waits until the lock is no longer held, and returns the reason. If renewals fail, that is at
    /// least 5 % of the time to live before another process can get it.
    pub async fn lost(&self) -> Error {
        self.keeper.ended().await
    }

    /// Releases the lock, or resigns from the lead. It can be called again.
    ///
    /// # Errors
    ///
    /// Fails without a majority. The lock is no longer held even then, and its lease expires.
    pub async fn release(&self) -> Result<(), Error> {
        self.keeper.release().await
    }

    /// Returns the number with which [`Council::resume`] continues the lock after a restart.
    #[must_use]
    pub fn ticket(&self) -> Ticket {
        self.keeper.state.borrow().claim.ticket()
    }

    /// Returns the fence and the time for a holder in another process, which counts from before it asked for the lock.
    #[must_use]
    pub fn as_renewal(&self) -> Renewal {
        let ttl = self.keeper.state.borrow().claim.request().ttl;
        Renewal { fence: self.fence, valid_for: safe_time(ttl) }
    }

    /// Stops renewing the lease without releasing it, so that another process can take it over.
    #[must_use]
    pub fn detach(self) -> Ticket {
        self.keeper.state.send_modify(|state| state.needs_release = false);
        self.ticket()
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.keeper.state.send_modify(|state| state.is_dropped = true);
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("fence", &self.fence).finish_non_exhaustive()
    }
}

/// The result of [`Council::renew`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renewal {
    /// The fence of the lease.
    pub fence: u64,
    /// The time for which the lock is held, from the moment at which the holder *sent* its request.
    pub valid_for: Duration,
}

impl Renewal {
    pub(crate) async fn request(node: &Arc<Node>, ticket: Ticket) -> Result<Self, Error> {
        let Reply::Lease(request, Some(fence)) = apply(node, Command::Renew(ticket)).await? else {
            return Err(Error::Lost);
        };
        check_group(node, &request.name)?;
        Ok(Self { fence, valid_for: safe_time(request.ttl) })
    }
}
