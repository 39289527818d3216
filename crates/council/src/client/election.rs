use std::fmt;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use mingle::host::runtime::sleep;
use mingle::sync::lock;
use mingle_leases::{Holder, Name, Reply};

use super::{Council, Locking};
use crate::error::Error;
use crate::messages::Order;
use crate::node::calls::{poll, read};
use crate::node::locator::ROUND;

/// An election: [`Council::election`]. Its leader is the candidate that has waited longest.
#[derive(Clone, Debug)]
pub struct Election {
    pub(crate) council: Council,
    pub(crate) name: Name,
}

impl Election {
    /// Limits the election to the members with this tag. Each value has a leader of its own. A leader
    /// that no longer has the tag loses the lead at its next renewal.
    #[must_use]
    pub fn among(mut self, tag: impl Into<String>, value: impl Into<String>) -> Self {
        self.name.group = Some((tag.into(), value.into()));
        self
    }

    /// Waits until this process is the leader. To resign, release or drop the result.
    pub fn campaign(&self) -> Locking {
        self.council.acquire(self.name.clone())
    }

    /// Returns the present leader, as confirmed by a majority.
    ///
    /// # Errors
    ///
    /// Fails without a majority.
    pub async fn leader(&self) -> Result<Option<Holder>, Error> {
        self.council.holder(&self.name).await
    }

    /// Follows the leader, beginning with the present one.
    #[must_use]
    pub fn watch(&self) -> Leaders {
        self.council.watch(self.name.clone())
    }
}

/// Follows the leader of an election, or the holder of a lock. It may skip one that lasts briefly.
///
/// It is also a [`Stream`] of the states that [`Leaders::next`] returns.
pub struct Leaders {
    council: Council,
    name: Name,
    last: Option<Result<Option<Holder>, Error>>,
    /// The call that the stream waits for. The mutex only keeps this type `Sync`.
    pending: Mutex<Option<NextState>>,
}

type NextState = Pin<Box<dyn Future<Output = Option<Result<Option<Holder>, Error>>> + Send>>;

impl Leaders {
    pub(crate) fn new(council: &Council, name: Name) -> Self {
        Self { council: council.clone(), name, last: None, pending: Mutex::default() }
    }

    /// Waits for the next state: a leader, no leader, or the reason why that is unknown. It continues
    /// after an error, and returns `None` when the council is closed.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<Option<Holder>, Error>> {
        // A call that the stream has begun would later report the same state again.
        *lock(&self.pending) = None;
        self.last = tokio::select! {
            biased;
            () = self.council.node().closed() => None,
            state = Box::pin(self.next_state()) => Some(state),
        };
        self.last.clone()
    }

    async fn next_state(&self) -> Result<Option<Holder>, Error> {
        let node = self.council.node();
        loop {
            if let Some(Ok(last)) = &self.last {
                let order = Order::AwaitChange(self.name.clone(), last.as_ref().map(|it| it.fence));
                while poll(node, order.clone()).await == Some(Reply::Holder(last.clone())) {}
            }
            // The report may come from a leader that is deposed, so a majority must confirm it.
            let state = read(node, &self.name).await;
            if self.last.as_ref() != Some(&state) {
                return state;
            }
            sleep(ROUND).await;
        }
    }
}

impl Stream for Leaders {
    type Item = Result<Option<Holder>, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { council, name, last, pending } = self.get_mut();
        let mut pending = lock(pending);
        let call = pending.get_or_insert_with(|| {
            let mut copy = Self { last: last.clone(), ..Self::new(council, name.clone()) };
            Box::pin(async move { copy.next().await })
        });
        *last = ready!(call.as_mut().poll(context));
        *pending = None;
        Poll::Ready(last.clone())
    }
}

impl fmt::Debug for Leaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leaders")
            .field("name", &self.name)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}
