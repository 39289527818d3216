//! The handle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mingle::Cluster;
use mingle::error::MetaError;
use mingle_catalogue::Offer;
use tokio::sync::oneshot;

use crate::shared::{Shared, State};
use crate::task::Task;
use crate::zones;
use crate::{
    Changes, Check, Checks, Counters, CutOff, Instance, Instances, OfferError, Service, Status,
    Watch,
};

/// The handle of a node's catalogue. It is cheap to clone, and works from any thread.
///
/// Dropping the last one withdraws the node's services. Names of services may have any case.
#[derive(Clone, Debug)]
pub struct Services {
    shared: Arc<Shared>,
    /// `true` if it lists instances with a host name.
    has_hosts: bool,
    _owner: Arc<Owner>,
}

/// Ends the task when the last handle is dropped.
#[derive(Debug)]
struct Owner {
    shared: Arc<Shared>,
    _open: oneshot::Sender<()>,
}

/// The reason why the services of this node were not changed, or not announced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A definition is invalid, or there are too many.
    #[error(transparent)]
    Offer(#[from] OfferError),
    /// The tag that announces services cannot be set.
    #[error("services are announced in a tag, but {0}")]
    Tag(#[from] MetaError),
    /// This node offers no service with this id.
    #[error("no service with the id {0:?} is registered on this member")]
    Unknown(String),
    /// This node advertises only a URL, and the service with this id has no address of its own.
    #[error("the service {0:?} has no address, and this member advertises only a URL; give it one")]
    NoAddress(String),
}

impl Services {
    /// Returns the catalogue of a node, and starts it if necessary. All handles of a node share their
    /// offers and their [zone preference](Services::prefer_zone).
    #[must_use]
    pub fn open(cluster: &Cluster) -> Self {
        let owner = cluster.feature(|turn| {
            let (shared, (open, closed)) = (Arc::new(Shared::new(cluster)), oneshot::channel());
            cluster.add_participant(Arc::<Shared>::downgrade(&shared));
            cluster.runtime().spawn(Task::new(&shared).run(turn, closed));
            Arc::new(Owner { shared, _open: open })
        });
        Self { shared: Arc::clone(&owner.shared), has_hosts: false, _owner: owner }
    }

    /// Returns a handle that also lists, watches and picks instances with a [host name](Service::host).
    /// Other handles leave those out, because they have no [`Instance::address`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use mingle_services::{Service, Services, Status};
    /// # let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let services = Services::open(&cluster);
    /// services.offer(Service::new("db", 5432).host("db.example.org"), Status::Passing)?;
    /// assert!(services.pick("db").is_none());
    ///
    /// let instance = services.with_hosts().pick("db").ok_or("no db is healthy")?;
    /// assert_eq!(instance.endpoint().to_string(), "db.example.org:5432");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_hosts(&self) -> Self {
        Self { has_hosts: true, ..self.clone() }
    }

    /// Checks services without offering them.
    ///
    /// # Errors
    ///
    /// Fails if one is invalid, if two have the same id, or if they exceed a limit.
    pub fn check(services: impl IntoIterator<Item = Service>) -> Result<(), OfferError> {
        Offer::new(services.into_iter().map(|service| (service, Status::Passing))).map(drop)
    }

    /// Offers a service, instead of one with the same id.
    ///
    /// # Errors
    ///
    /// Fails if it is invalid, if the node would have too many, if its tags have no room, or if it has stopped.
    pub fn offer(&self, service: Service, status: Status) -> Result<(), Error> {
        self.change(|own| {
            own.insert(service.id.clone(), (service, status));
            Ok(())
        })
    }

    /// Replaces all services of this node in one change.
    ///
    /// # Errors
    ///
    /// Fails like [`Services::offer`], or if two have the same id. Nothing changes then.
    pub fn offer_only(
        &self,
        services: impl IntoIterator<Item = (Service, Status)>,
    ) -> Result<(), Error> {
        let services = Vec::from_iter(services);
        self.replace(Offer::new(services.iter().cloned())?, services)
    }

    /// Replaces all services of this node, and lists the checks that explain their statuses. Any other
    /// change of its services ends that list.
    ///
    /// # Errors
    ///
    /// Fails like [`Services::offer_only`], or if the checks exceed a limit. Nothing changes then.
    pub fn offer_with_checks(
        &self,
        services: impl IntoIterator<Item = (Service, Status)>,
        checks: impl IntoIterator<Item = (Check, Status)>,
    ) -> Result<(), Error> {
        let services = Vec::from_iter(services);
        self.replace(Offer::new(services.iter().cloned())?.with_checks(checks)?, services)
    }

    /// Reports the health of a service of this node.
    ///
    /// # Errors
    ///
    /// Fails if it offers none with this id.
    pub fn set_status(&self, id: &str, status: Status) -> Result<(), Error> {
        self.change(|own| {
            own.get_mut(id).ok_or_else(|| Error::Unknown(id.to_owned()))?.1 = status;
            Ok(())
        })
    }

    /// Ends the offer of a service.
    ///
    /// # Errors
    ///
    /// Fails if this node offers none with this id.
    pub fn withdraw(&self, id: &str) -> Result<(), Error> {
        self.change(|own| own.remove(id).map(drop).ok_or_else(|| Error::Unknown(id.to_owned())))
    }

    /// Asks all members to keep this node's instances with their last status while it restarts, for at
    /// most `grace`. The limit is [`MAX_RESTART`](crate::MAX_RESTART), and members before mingle 0.6 ignore it.
    ///
    /// Use this if the services outlive the process that offers them. The restart ends when a node with
    /// this name returns. If that node needs time to learn its services, it announces a restart of zero
    /// before it joins, which continues the running one until [`Services::end_restart`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # use mingle_services::{Service, Services, Status};
    /// # let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let services = Services::open(&cluster);
    /// services.offer(Service::new("db", 5432), Status::Passing)?;
    ///
    /// services.announce_restart(Duration::from_secs(60))?;
    /// services.announced().await?;
    /// cluster.leave().await?;
    /// assert!(services.pick("db").is_some());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the node's tags have no room, or if it has stopped.
    pub fn announce_restart(&self, grace: Duration) -> Result<(), Error> {
        self.set_restart(Some(grace))
    }

    /// Ends the restart that this node has announced, so that its present services count.
    ///
    /// # Errors
    ///
    /// Fails if the node has stopped.
    pub fn end_restart(&self) -> Result<(), Error> {
        self.set_restart(None)
    }

    fn set_restart(&self, grace: Option<Duration>) -> Result<(), Error> {
        let mut state = self.shared.lock();
        let (offer, own) =
            (state.offer.clone().map_or_else(|| Offer::new([]), Ok)?, state.own.clone());
        let before = std::mem::replace(&mut state.restart, grace);
        self.set(&mut state, offer, own).inspect_err(|_| state.restart = before)
    }

    /// Returns `true` from a member's [announcement of a restart](Services::announce_restart) until its
    /// return or its deadline.
    #[must_use]
    pub fn is_restarting(&self, member: &str) -> bool {
        self.shared.lock().catalogue.is_restarting(self.shared.now(), member)
    }

    /// Waits until the last change of this node's services is on its way to all members. The wait is up
    /// to a second if there were several.
    ///
    /// # Errors
    ///
    /// Fails if other tags have taken the room meanwhile, or if the node has left or stopped. While it
    /// runs, it tries again each second.
    pub async fn announced(&self) -> Result<(), Error> {
        self.wait(|state| match &state.announced {
            Ok(tag) if *tag == state.wanted => Some(Ok(())),
            Ok(_) => state.is_closed().then_some(Err(MetaError::Stopped.into())),
            Err(error) => Some(Err(error.clone().into())),
        })
        .await
    }

    /// Waits until the services of all members that the node knows now are listed. A new node first
    /// tries its seeds. Call it with a timeout, because a member may not answer.
    pub async fn caught_up(&self) {
        self.shared.cluster.first_contact().await;
        self.shared.refresh_all();
        self.shared.wake.notify_one();
        let is_over = |state: &State| state.catalogue.counters().missing == 0 || state.is_closed();
        self.wait(|state| is_over(state).then_some(())).await;
    }

    /// Returns all instances of a service, also those that are not [healthy](Instances::healthy).
    #[must_use]
    pub fn instances(&self, name: &str) -> Instances {
        self.shared.lock().instances(&name.to_ascii_lowercase(), self.has_hosts)
    }

    /// Returns all services that have instances, by name.
    #[must_use]
    pub fn all(&self) -> BTreeMap<Arc<str>, Instances> {
        let state = self.shared.lock();
        let owned = |(name, all): (&Arc<str>, &Instances)| (Arc::clone(name), all.clone());
        if self.has_hosts {
            state.catalogue.services_with_hosts().map(owned).collect()
        } else {
            state.catalogue.services().map(owned).collect()
        }
    }

    /// Returns the checks that a member lists, also if it has no service.
    #[must_use]
    pub fn checks(&self, member: &str) -> Option<Checks> {
        self.shared.lock().catalogue.checks(member).cloned()
    }

    /// Returns the version of the last change of any service or check.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.shared.lock().catalogue.version()
    }

    /// Returns the version at which an instance last came or went, or changed its tags or its
    /// member's. Statuses do not count.
    #[must_use]
    pub fn tags_version(&self) -> u64 {
        self.shared.lock().catalogue.tags_version()
    }

    /// Keeps traffic in this node's zone, while at least this percentage of a service's instances there is healthy.
    ///
    /// The zone of a member is its present tag [`ZONE`](mingle::placement::ZONE), and a node without one
    /// prefers none. With 0, one healthy instance suffices, and numbers above 100 count as 100.
    /// Instances of dead members do not count.
    pub fn prefer_zone(&self, percent: u8) {
        self.shared.lock().preference = Some(percent.min(100));
    }

    /// Returns the instances that should get this node's traffic, among those that a condition selects.
    /// They are the [healthy](Instances::healthy) ones, unless [`Services::prefer_zone`] narrows them.
    ///
    /// Instances are left out while neither packets nor connections [reach their
    /// member](Cluster::broken_links) directly, unless fewer than half would remain.
    pub fn preferred<'a>(
        &self,
        instances: &'a Instances,
        selects: impl Fn(&Instance) -> bool,
    ) -> Vec<&'a Instance> {
        let mut healthy = instances.healthy_among(&selects).collect();
        self.shared.prefer_reachable(&mut healthy);
        let preference = self.shared.lock().preference;
        if let Some(percent) = preference
            && let Some(own) = mingle::placement::zone(&self.shared.cluster.local().tags())
        {
            zones::prefer(own, percent, &mut healthy, instances.iter().filter(|it| selects(it)));
        }
        healthy
    }

    /// Returns `count` instances of a service for a key. For many keys, keep the [`placement`](crate::placement).
    #[must_use]
    pub fn owners(&self, name: &str, key: impl AsRef<[u8]>, count: usize) -> Vec<Instance> {
        crate::placement(&self.instances(name)).owners(key, count).into_iter().cloned().collect()
    }

    /// Returns a [preferred](Services::preferred) instance. Many calls are spread over all of them, by
    /// their weights.
    #[must_use]
    pub fn pick(&self, name: &str) -> Option<Instance> {
        // Multiples of the golden ratio are spread evenly, and so is every second or third of them.
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let instances = self.instances(name);
        let mut state = self.shared.lock();
        state.picks += 1;
        let point = u128::from(state.picks.wrapping_mul(GOLDEN));
        drop(state);
        let weight = |instance: &Instance| u128::from(instance.service.weight);
        let mut preferred = self.preferred(&instances, |_| true).into_iter();
        let (point, mut sum) = ((point * preferred.clone().map(weight).sum::<u128>()) >> 64, 0);
        let found = preferred.find(|instance| {
            sum += weight(instance);
            point < sum
        });
        found.cloned()
    }

    /// Returns the healthy instance whose member has the shortest round trip from this node.
    #[must_use]
    pub fn nearest(&self, name: &str) -> Option<Instance> {
        let instances = self.instances(name);
        let mut healthy = instances.healthy().collect();
        self.shared.prefer_reachable(&mut healthy);
        healthy.into_iter().min_by_key(|instance| self.distance(instance)).cloned()
    }

    /// Returns the round trip to the member of an instance: zero for this node, and [`Duration::MAX`]
    /// until it is measured.
    #[must_use]
    pub fn distance(&self, instance: &Instance) -> Duration {
        let cluster = &self.shared.cluster;
        let own = (*instance.member == *cluster.name()).then_some(Duration::ZERO);
        own.or_else(|| cluster.rtt(&instance.member)).unwrap_or(Duration::MAX)
    }

    /// Follows the instances of a service.
    #[must_use]
    pub fn watch(&self, name: &str) -> Watch {
        Watch::new(&self.shared, name.to_ascii_lowercase().into(), self.has_hosts)
    }

    /// Follows the changes of all services.
    #[must_use]
    pub fn changes(&self) -> Changes {
        Changes::new(&self.shared, None)
    }

    /// Returns the state of being cut off, while this node keeps the last status of silent members.
    #[must_use]
    pub fn cut_off(&self) -> Option<CutOff> {
        self.shared.lock().catalogue.cut_off(self.shared.now())
    }

    /// Returns the counters of the catalogue.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.shared.lock().catalogue.counters()
    }

    /// Returns the member whose definitions take the most memory. It looks at all definitions.
    ///
    /// ```
    /// # fn example(services: &mingle_services::Services) {
    /// let counters = services.counters();
    /// if counters.bytes > counters.limit / 2 {
    ///     println!("{:?} has the largest definitions", services.largest_member());
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn largest_member(&self) -> Option<Arc<str>> {
        self.shared.lock().catalogue.largest_member().cloned()
    }

    fn change(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, (Service, Status)>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut state = self.shared.lock();
        let mut own = state.own.clone();
        change(&mut own)?;
        let offer = Offer::new(own.values().cloned())?;
        self.set(&mut state, offer, own)
    }

    fn replace(&self, offer: Offer, services: Vec<(Service, Status)>) -> Result<(), Error> {
        let own = services.into_iter().map(|it| (it.0.id.clone(), it)).collect();
        self.set(&mut self.shared.lock(), offer, own)
    }

    fn set(
        &self,
        state: &mut State,
        offer: Offer,
        own: BTreeMap<String, (Service, Status)>,
    ) -> Result<(), Error> {
        let shared = &self.shared;
        if state.is_closed() {
            return Err(MetaError::Stopped.into());
        }
        let unreachable = own.iter().find(|(_, (service, _))| service.address.is_none());
        if let Some((id, _)) = unreachable.filter(|_| shared.cluster.local().url().is_some()) {
            return Err(Error::NoAddress(id.clone()));
        }
        let (plain, offer) = (offer.clone(), offer.with_restart(state.restart));
        // Only a longer tag can fail to fit. A status must change even if the tags are full.
        let length = state.wanted.as_ref().map_or(0, String::len);
        if let Some(tag) = offer.tag().filter(|tag| tag.len() > length) {
            shared.tag.check(&shared.cluster, &tag)?;
        }
        (state.own, state.offer, state.wanted) = (own, Some(plain), offer.tag());
        state.catalogue.offer(shared.now(), offer);
        shared.wake.notify_one();
        Ok(())
    }

    async fn wait<T>(&self, result: impl Fn(&State) -> Option<T>) -> T {
        let mut turns = self.shared.turns.subscribe();
        loop {
            if let Some(result) = result(&self.shared.lock()) {
                return result;
            }
            turns.changed().await.expect("this handle keeps the sender");
        }
    }
}
