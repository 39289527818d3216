//! The state that all hosts of a world share.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use mingle::sync::lock;

use crate::network::Network;
use crate::timeline::Timeline;

/// A moment since the beginning of the world, or a length of time. tokio's timers are not finer.
pub(crate) type Millis = u64;

/// Rounds up, as tokio's timers do.
pub(crate) fn millis(time: Duration) -> Millis {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// The time of day at the beginning of each world: 2026-01-01 00:00 UTC.
const BEGINNING: Duration = Duration::from_secs(1_767_225_600);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) seed: u64,
    now: AtomicU64,
    random: Mutex<Rng>,
    network: Mutex<Network>,
    timeline: Mutex<Timeline>,
    /// The name of the process whose tasks are running; `None` while a dead one is dropped.
    actor: Mutex<Option<Arc<str>>>,
    /// The first reason why the test has failed.
    failure: Mutex<Option<String>>,
}

thread_local! {
    /// The world that this thread runs, for panics and log lines.
    pub(crate) static CURRENT: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
}

impl Shared {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        Self {
            seed,
            now: AtomicU64::new(0),
            network: Mutex::new(Network::new(random.fork())),
            random: Mutex::new(random),
            timeline: Mutex::default(),
            actor: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Returns the world of this thread with the name of its running process.
    pub(crate) fn current() -> Option<(Arc<Self>, Arc<str>)> {
        let world = CURRENT.try_with(|current| current.borrow().clone()).ok()??;
        let actor = world.actor()?;
        Some((world, actor))
    }

    pub(crate) fn now(&self) -> Millis {
        self.now.load(Ordering::Relaxed)
    }

    /// Moves the time forward, and delivers what has arrived by then.
    pub(crate) fn advance_to(&self, now: Millis) {
        self.now.store(now, Ordering::Relaxed);
        self.network().advance_to(now);
    }

    /// Returns the right time of day.
    pub(crate) fn wall_clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + BEGINNING + Duration::from_millis(self.now())
    }

    /// Returns a generator of its own for one part of the world, so that the use of it does not
    /// change the numbers of other parts.
    pub(crate) fn fork_random(&self) -> Rng {
        lock(&self.random).fork()
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, Network> {
        lock(&self.network)
    }

    pub(crate) fn timeline(&self) -> MutexGuard<'_, Timeline> {
        lock(&self.timeline)
    }

    /// Counts a fault of this kind, and adds it to the timeline.
    pub(crate) fn note_fault(&self, kind: &'static str, text: &str) {
        self.timeline().count(kind);
        self.note_action(text);
    }

    /// Adds something that the test has done to the timeline.
    pub(crate) fn note_action(&self, text: &str) {
        self.timeline().add_action(self.now(), text);
    }

    pub(crate) fn actor(&self) -> Option<Arc<str>> {
        lock(&self.actor).clone()
    }

    pub(crate) fn set_actor(&self, name: Option<&Arc<str>>) {
        *lock(&self.actor) = name.cloned();
    }

    /// Ends the world after the present step. Later failures are only consequences.
    pub(crate) fn fail(&self, why: String) {
        lock(&self.failure).get_or_insert(why);
    }

    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }
}
