//! Client-side load balancing with tower and tonic. Requires the `tower` feature.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), tower::BoxError> {
//! use mingle_services::{Service, Services, Status};
//! use tower::balance::p2c::Balance;
//! use tower::load::{CompleteOnResponse, PendingRequestsDiscover};
//! use tower::{BoxError, ServiceExt, service_fn};
//!
//! # let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
//! let services = Services::open(&cluster);
//! services.offer(Service::new("shop", 8080), Status::Passing)?;
//!
//! let shops = services.discover("shop", |instance| {
//!     let address = instance.address(); // a real client sends the request there
//!     service_fn(move |path| async move { Ok::<_, BoxError>(format!("{address}{path}")) })
//! });
//! let shop = Balance::new(PendingRequestsDiscover::new(shops, CompleteOnResponse::default()));
//! assert_eq!(shop.oneshot("/cart").await?, "127.0.0.1:8080/cart");
//! # Ok(())
//! # }
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use mingle::host::runtime::interval;
use tokio::task::coop::unconstrained;
use tokio::time::{Interval, MissedTickBehavior};
pub use tower::discover::Change;

use crate::{Instance, Instances, Services, Watch};

/// A change of this node's own zone, preference or links does not wake a watch, so it is checked this often.
const ZONE_CHECK: Duration = Duration::from_secs(1);

impl Services {
    /// Tracks the [preferred](Services::preferred) instances of a service for a load balancer.
    ///
    /// `client` creates the client of an instance, and is called again if the instance's address or
    /// definition changes. The client must connect lazily and reconnect by itself, because tower's
    /// balancer silently discards a client whose `poll_ready` fails.
    #[must_use]
    pub fn discover<S>(
        &self,
        name: &str,
        client: impl FnMut(&Instance) -> S + Send + 'static,
    ) -> Discover<S> {
        let mut zone_check = interval(ZONE_CHECK);
        zone_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Discover {
            services: self.clone(),
            client: Box::new(client),
            watch: Some(self.watch(name)),
            zone_check,
            instances: self.instances(name),
            inserted: BTreeMap::new(),
            planned: VecDeque::new(),
        }
    }
}

/// A [`tower::discover::Discover`] for one service. Returned by [`Services::discover`].
///
/// A slow reader receives only the difference from the latest instances. When the node stops, the
/// stream yields [`Stopped`] and ends. It holds a [`Services`] handle, which keeps the catalogue open.
pub struct Discover<S> {
    services: Services,
    client: Box<dyn FnMut(&Instance) -> S + Send>,
    /// `None` after the end.
    watch: Option<Watch>,
    zone_check: Interval,
    instances: Instances,
    /// The instances for which the reader has a client.
    inserted: BTreeMap<Key, Instance>,
    planned: VecDeque<Change<Key, Instance>>,
}

/// Identifies an instance in a load balancer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Key {
    /// The name of the instance's member.
    pub member: Arc<str>,
    /// The ID of the instance on that member.
    pub id: String,
}

/// The local node has stopped, so the instances are no longer updated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("service discovery has ended, because the local mingle node has stopped")]
#[non_exhaustive]
pub struct Stopped;

impl<S> Discover<S> {
    /// Waits for the next change. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<Change<Key, S>, Stopped>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn plan(&mut self) {
        let key = |it: &Instance| Key { member: Arc::clone(&it.member), id: it.service.id.clone() };
        let preferred = self.services.preferred(&self.instances, |_| true);
        let mut missing: BTreeMap<_, _> = preferred.into_iter().map(|it| (key(it), it)).collect();
        self.planned.clear();
        // Removals come first: an empty balancer only delays requests, but a stale client fails them.
        // An insert alone would not replace a client until the new client is ready.
        for (key, old) in &self.inserted {
            let new = missing.get(key);
            if new.is_some_and(|new| new.service == old.service && new.address() == old.address()) {
                missing.remove(key);
            } else {
                self.planned.push_back(Change::Remove(key.clone()));
            }
        }
        self.planned.extend(missing.into_iter().map(|(key, it)| Change::Insert(key, it.clone())));
    }
}

impl<S> Stream for Discover<S> {
    type Item = Result<Change<Key, S>, Stopped>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            let Some(watch) = &mut this.watch else { return Poll::Ready(None) };
            // A balancer takes `Pending` to mean that its list is current, and sends the request. So
            // tokio must not hide a change to make a busy task yield.
            let next = pin!(unconstrained(watch.next())).poll(context);
            match next {
                Poll::Ready(Some(instances)) => this.instances = instances,
                // A balancer ignores the end of the stream, and would keep a stale list forever.
                Poll::Ready(None) => {
                    this.watch = None;
                    return Poll::Ready(Some(Err(Stopped)));
                }
                Poll::Pending if this.zone_check.poll_tick(context).is_ready() => {}
                Poll::Pending => break,
            }
            this.plan();
        }
        let change = match this.planned.pop_front() {
            Some(Change::Insert(key, instance)) => {
                let client = (this.client)(&instance);
                this.inserted.insert(key.clone(), instance);
                Change::Insert(key, client)
            }
            Some(Change::Remove(key)) => {
                this.inserted.remove(&key);
                Change::Remove(key)
            }
            None => return Poll::Pending,
        };
        Poll::Ready(Some(Ok(change)))
    }
}

impl<S> fmt::Debug for Discover<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Discover").field("inserted", &self.inserted.keys()).finish_non_exhaustive()
    }
}
