//! The state that handles and the task share.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use mingle::error::MetaError;
use mingle::monitoring::Stats;
use mingle::shutdown::Participant;
use mingle::sync::lock;
use mingle::tags::HiddenTag;
use mingle::{Cluster, Member, State as Belief};
use mingle_catalogue::{Catalogue, Instance, Instances, Offer, Presence, Service, Status};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::metrics;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) tag: HiddenTag,
    /// Wakes the task after a handle has changed the catalogue.
    pub(crate) wake: Notify,
    /// Changes each time the task has done all its work.
    pub(crate) turns: watch::Sender<()>,
    /// `true` while no member responds to the node.
    pub(crate) isolation: watch::Receiver<bool>,
    /// The members that neither packets nor connections reach directly.
    unreachable: watch::Receiver<BTreeSet<Arc<str>>>,
    state: Mutex<State>,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) catalogue: Catalogue,
    /// The services of this node, by id.
    pub(crate) own: BTreeMap<String, (Service, Status)>,
    /// Their last offer, without the restart.
    pub(crate) offer: Option<Offer>,
    /// The grace period of the restart that this node announces.
    pub(crate) restart: Option<Duration>,
    /// The tag that was set last, or the reason why that failed.
    pub(crate) announced: Result<Option<String>, MetaError>,
    /// The tag for `own`.
    pub(crate) wanted: Option<String>,
    /// The number of calls of `pick`, from a start that differs between nodes.
    pub(crate) picks: u64,
    /// The percentage of healthy instances at which the own zone gets all traffic.
    pub(crate) preference: Option<u8>,
    /// The senders that wake the watchers of one service, and under `None` those of all. The map is
    /// `None` once the task has ended.
    watchers: Option<BTreeMap<Option<Arc<str>>, watch::Sender<()>>>,
}

/// The locked state, and the version that it had. It wakes the watchers of changes when it is dropped.
pub(crate) struct Guard<'a>(MutexGuard<'a, State>, u64);

impl Shared {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        // Microseconds stay below 2^53, so that versions fit into the numbers of JavaScript.
        let micros = mingle::host::wall_clock()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_micros();
        let version = u64::try_from(micros).unwrap_or_default().max(1);
        let state = State {
            catalogue: Catalogue::new(cluster.name(), cluster.local().address().ip(), version),
            own: BTreeMap::new(),
            offer: None,
            restart: None,
            announced: Ok(None),
            wanted: None,
            picks: version,
            preference: None,
            watchers: Some(BTreeMap::new()),
        };
        Self {
            cluster: cluster.clone(),
            tag: HiddenTag::new("svc"),
            wake: Notify::new(),
            turns: watch::Sender::new(()),
            isolation: cluster.isolation(),
            unreachable: cluster.unreachable(),
            state: Mutex::new(state),
        }
    }

    pub(crate) fn lock(&self) -> Guard<'_> {
        let state = lock(&self.state);
        let version = state.catalogue.version();
        Guard(state, version)
    }

    /// Removes the instances of unreachable members, if at least half remain. A broken link of this node
    /// only suggests that a service is unreachable too.
    pub(crate) fn prefer_reachable(&self, instances: &mut Vec<&Instance>) {
        let unreachable = self.unreachable.borrow();
        let is_reachable = |instance: &&Instance| !unreachable.contains(&instance.member);
        if !unreachable.is_empty()
            && 2 * instances.iter().copied().filter(is_reachable).count() >= instances.len()
        {
            instances.retain(is_reachable);
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.cluster.uptime()
    }

    pub(crate) fn instant(&self, time: Duration) -> Instant {
        Instant::now() + time.saturating_sub(self.now())
    }

    /// Passes on the present state of a member. Events only say where to look, so their order and
    /// their gaps do not matter.
    pub(crate) fn refresh(&self, catalogue: &mut Catalogue, name: &str) {
        let Some(member) = &self.cluster.member(name) else {
            return catalogue.remove_member(self.now(), name);
        };
        let Some(presence) = presence(member) else {
            return catalogue.handle_goodbye(self.now(), name);
        };
        // The node publishes its isolation before the suspicion, so this order cannot miss it.
        self.refresh_isolation(catalogue);
        let (ip, tag) = (member.address().ip(), self.tag.of(member));
        let member = mingle_catalogue::Member {
            name,
            ip,
            presence,
            tag: tag.as_deref(),
            tags: member.tags(),
        };
        catalogue.handle_member(self.now(), member);
    }

    pub(crate) fn refresh_isolation(&self, catalogue: &mut Catalogue) {
        if *self.isolation.borrow() {
            catalogue.handle_failed_probe(1);
        } else {
            catalogue.handle_contact();
        }
    }

    pub(crate) fn refresh_all(&self) {
        let catalogue = &mut self.lock().catalogue;
        let present = self.cluster.members();
        let gone = catalogue.members().filter(|name| self.cluster.member(name).is_none());
        for name in Vec::from_iter(gone.cloned()) {
            self.refresh(catalogue, &name);
        }
        present.iter().for_each(|member| self.refresh(catalogue, member.name()));
    }
}

impl Participant for Shared {
    fn report(&self, stats: &mut Stats) {
        metrics::report(&self.lock().catalogue, self.now(), stats);
    }

    fn on_departure(&self, member: &str) {
        // The task may be behind, and the member stops serving once this node has confirmed.
        self.refresh(&mut self.lock().catalogue, member);
        self.wake.notify_one();
    }

    fn needs_draining(&self) -> bool {
        !self.lock().own.is_empty()
    }
}

/// Returns `None` for a member that has left.
fn presence(member: &Member) -> Option<Presence> {
    Some(match member.state {
        Belief::Alive if member.is_leaving() => Presence::Leaving,
        Belief::Alive => Presence::Alive,
        Belief::Suspect => Presence::Suspect,
        Belief::Dead if member.port_closed || member.has_withdrawn() => Presence::Ended,
        Belief::Dead => Presence::Silent,
        Belief::Left => return None,
    })
}

impl State {
    /// Returns the instances of the service with this name in lower case.
    pub(crate) fn instances(&self, name: &str, has_hosts: bool) -> Instances {
        let read = if has_hosts { Catalogue::instances_with_hosts } else { Catalogue::instances };
        read(&self.catalogue, name).clone()
    }

    /// Returns a receiver that wakes after each change of a service, or of any. It closes at the end.
    pub(crate) fn subscribe(&mut self, name: Option<Arc<str>>) -> watch::Receiver<()> {
        let Some(watchers) = &mut self.watchers else { return watch::channel(()).1 };
        watchers.entry(name).or_default().subscribe()
    }

    /// Frees the sender of a name if its last receiver is about to be dropped.
    pub(crate) fn unsubscribe(&mut self, name: &Option<Arc<str>>) {
        let Some(watchers) = &mut self.watchers else { return };
        if watchers.get(name).is_some_and(|sender| sender.receiver_count() == 1) {
            watchers.remove(name);
        }
    }

    pub(crate) fn close(&mut self) {
        self.watchers = None;
    }

    pub(crate) const fn is_closed(&self) -> bool {
        self.watchers.is_none()
    }
}

impl Deref for Guard<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

impl DerefMut for Guard<'_> {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.0
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        let (changed, is_new) = (self.catalogue.take_changed(), self.catalogue.version() != self.1);
        let Some(watchers) = self.watchers.as_ref().filter(|_| is_new) else { return };
        let names = changed.into_iter().map(Some).chain([None]);
        names.filter_map(|name| watchers.get(&name)).for_each(|sender| sender.send_replace(()));
    }
}
