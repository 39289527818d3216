//! Ties features such as services and the council to their node. Each exists once, runs on the node's
//! runtime, reports into its statistics, and takes part in its shutdown.

use std::any::{Any, TypeId};
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Cluster;
use super::shutdown::report::Unfinished;
use crate::host::runtime::Runtime;
use crate::stats::Stats;
use crate::sync::lock;

/// A feature that takes part in the statistics and the shutdown of its node. No method may block.
/// This is for mingle's own crates, and may change with any version.
pub trait Participant: Send + Sync {
    /// Adds the feature's metrics.
    fn report(&self, _stats: &mut Stats) {}

    /// Reads the state of a member again, before this node confirms that it knows of its departure.
    fn on_departure(&self, _member: &str) {}

    /// Returns `true` if other members route traffic to this node.
    fn needs_draining(&self) -> bool {
        false
    }

    /// Hands data to the members that need it, until `end` at the latest.
    fn deliver(self: Arc<Self>, _end: Instant) -> Option<Delivery> {
        None
    }

    /// Returns `true` until all locks are known to be released.
    fn holds_locks(&self) -> bool {
        false
    }

    /// Begins to release all locks.
    fn release_locks(&self) {}

    /// Returns `true` while waiting can still get a lock released.
    fn is_releasing(&self) -> bool {
        false
    }

    /// Begins to pass received events to their listeners. The channel closes when that is done.
    fn flush_events(&self) -> Option<oneshot::Receiver<()>> {
        None
    }
}

/// The result of [`Participant::deliver`].
pub type Delivery = Pin<Box<dyn Future<Output = Option<Unfinished>> + Send>>;

/// Orders the tasks of a feature that is closed and opened again. The next turn begins when this one is
/// dropped. This is for mingle's own crates, and may change with any version.
#[derive(Debug)]
pub struct Turn {
    previous: Option<oneshot::Receiver<()>>,
    _end: oneshot::Sender<()>,
}

impl Turn {
    /// Waits until the previous turn has ended.
    pub async fn begin(&mut self) {
        if let Some(previous) = self.previous.take() {
            let _ = previous.await;
        }
    }
}

pub(super) struct Features {
    runtime: Runtime,
    slots: Mutex<Vec<Slot>>,
    participants: Mutex<Vec<Weak<dyn Participant>>>,
}

/// The last instance of a feature.
struct Slot {
    kind: TypeId,
    owner: Weak<dyn Any + Send + Sync>,
    end: oneshot::Receiver<()>,
}

impl Features {
    pub(super) fn new(runtime: Runtime) -> Self {
        Self { runtime, slots: Mutex::default(), participants: Mutex::default() }
    }

    pub(super) fn all(&self) -> Vec<Arc<dyn Participant>> {
        lock(&self.participants).iter().filter_map(Weak::upgrade).collect()
    }
}

/// These are for mingle's own crates, and may change with any version.
#[doc(hidden)]
impl Cluster {
    /// Returns the runtime for the tasks of features.
    #[must_use]
    pub fn runtime(&self) -> &Runtime {
        &self.layers.features.runtime
    }

    /// Returns this node's instance of a feature. If there is none, `open` creates it in the node's runtime.
    pub fn feature<T: Any + Send + Sync>(&self, open: impl FnOnce(Turn) -> Arc<T>) -> Arc<T> {
        let (mut slots, kind) = (lock(&self.layers.features.slots), TypeId::of::<T>());
        let place = slots.iter().position(|slot| slot.kind == kind);
        if let Some(owner) = place.and_then(|it| slots[it].owner.upgrade()?.downcast().ok()) {
            return owner;
        }
        let (previous, (ending, end)) = (place.map(|it| slots.remove(it).end), oneshot::channel());
        let owner = self.runtime().enter(|| open(Turn { previous, _end: ending }));
        slots.push(Slot { kind, owner: Arc::<T>::downgrade(&owner), end });
        owner
    }

    /// Adds a feature to the statistics and the shutdown.
    pub fn add_participant(&self, participant: Weak<dyn Participant>) {
        let mut all = lock(&self.layers.features.participants);
        all.retain(|it| it.strong_count() > 0);
        all.push(participant);
    }
}
