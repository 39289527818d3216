//! The handle with which a test controls its world.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::ops::{RangeBounds, RangeInclusive};
use std::panic::Location;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use tokio::time::sleep;

use crate::chaos;
use crate::computer::Computer;
use crate::host::{Host, next_change, settle};
use crate::kernel::Hardware;
use crate::machine::Machine;
use crate::network::{Cut, DELAY, Uplink};
use crate::shared::{Millis, Shared, millis};
use crate::site::Site;

/// Simulated hosts, and the network between them. It is cheap to clone.
///
/// The test itself runs in simulated time too, so it can use tokio's timers. It notices changes on
/// the hosts within 10 ms.
#[derive(Clone)]
pub struct World(Rc<State>);

struct State {
    shared: Arc<Shared>,
    computers: RefCell<Vec<Rc<Computer>>>,
    random: RefCell<Rng>,
    time_limit: Cell<Millis>,
}

/// The default of [`World::set_time_limit`].
const TIME_LIMIT: Duration = Duration::from_secs(600);
/// The limit of [`World::until`].
const PATIENCE: Duration = Duration::from_secs(120);
/// The pause between its checks.
const POLL: Duration = Duration::from_millis(10);

/// Hosts and time.
impl World {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self(Rc::new(State {
            shared: Arc::clone(shared),
            computers: RefCell::default(),
            random: RefCell::new(shared.fork_random()),
            time_limit: Cell::new(millis(TIME_LIMIT)),
        }))
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.0.shared
    }

    pub(crate) fn computers(&self) -> &RefCell<Vec<Rc<Computer>>> {
        &self.0.computers
    }

    pub(crate) fn time_limit(&self) -> Millis {
        self.0.time_limit.get()
    }

    /// Adds hosts, and starts the program on each. It runs again after each [restart](Host::restart).
    /// The test fails if it returns an error.
    ///
    /// # Panics
    ///
    /// Panics if the world would have more than 65,536 hosts.
    pub fn hosts<T, E, F>(
        &self,
        count: usize,
        program: impl Fn(Machine) -> F + 'static,
    ) -> Vec<Host<T>>
    where
        T: 'static,
        E: Into<Box<dyn Error>>,
        F: Future<Output = Result<T, E>>,
    {
        let (program, first) = (Rc::new(program), self.computers().borrow().len());
        let last = first.saturating_add(count).saturating_sub(1);
        assert!(u16::try_from(last).is_ok(), "a world can have 65,536 hosts; add fewer");
        let add = |index| {
            let host = Host::new(Hardware::new(&self.0.shared, index), Rc::clone(&program));
            self.computers().borrow_mut().push(Rc::clone(&host.computer));
            host.computer.boot();
            host
        };
        (0..=u16::MAX).skip(first).take(count).map(add).collect()
    }

    /// Adds a [`Site`] without hosts.
    #[must_use]
    pub fn site(&self, uplink: Uplink) -> Site {
        Site::new(&self.0.shared, uplink)
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    /// Lets time pass until the condition holds. `what` describes it for the error.
    ///
    /// The test fails after two simulated minutes. For a longer wait, [sleep](World::sleep) first.
    #[track_caller]
    pub fn until(
        &self,
        what: &str,
        mut condition: impl FnMut() -> bool,
    ) -> impl Future<Output = ()> {
        let caller = Location::caller();
        async move {
            let end = self.elapsed() + PATIENCE;
            while !condition() {
                if self.elapsed() >= end {
                    self.shared()
                        .fail(format!("{what:?} is still not true after two minutes, at {caller}"));
                }
                sleep(POLL).await;
            }
        }
    }

    /// Returns the simulated time since the beginning.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(self.shared().now())
    }

    /// Returns the right time of day. Each world begins on 1 January 2026, at midnight in UTC.
    #[must_use]
    pub fn wall_clock(&self) -> SystemTime {
        self.shared().wall_clock()
    }

    /// Sets the simulated time at which the test fails, so that it cannot wait for ever. Default: 10 minutes.
    pub fn set_time_limit(&self, time: Duration) {
        self.0.time_limit.set(millis(time));
    }

    /// Adds a line to the timeline that a failure prints.
    pub fn note(&self, text: &str) {
        self.shared().note_action(text);
    }

    /// Returns the seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.shared().seed
    }

    /// Returns a number that the seed decides.
    ///
    /// # Panics
    ///
    /// Panics if the range is empty.
    pub fn random(&self, range: impl RangeBounds<u64>) -> u64 {
        self.0.random.borrow_mut().u64(range)
    }
}

/// Faults of the network.
///
/// Streams behave as TCP does. While they cannot pass, they stall, and retry after 0.2 s, 0.4 s and so on,
/// up to 2 minutes. They break after about 15 minutes, or by keepalive after 12 if they are idle.
/// A dial tries again every 0.3 s, as with the real transports.
impl World {
    /// Separates these hosts from all others, in both directions. Nothing is refused; it just gets lost.
    pub async fn partition<'a, T: 'a>(&self, side: impl IntoIterator<Item = &'a Host<T>>) {
        let side: Vec<_> = side.into_iter().map(|host| Rc::clone(&host.computer)).collect();
        self.separate(&side, Cut::Partition);
        settle().await;
    }

    /// Loses everything that one host sends to another. The other direction still works.
    pub async fn cut<T, U>(&self, from: &Host<T>, to: &Host<U>) {
        self.cut_links(&[Rc::clone(&from.computer)], &[Rc::clone(&to.computer)], Cut::OneWay);
        settle().await;
    }

    /// Loses the packets that one host sends to another, like a firewall that only passes TCP.
    pub async fn cut_packets<T, U>(&self, from: &Host<T>, to: &Host<U>) {
        self.cut_links(&[Rc::clone(&from.computer)], &[Rc::clone(&to.computer)], Cut::Packets);
        settle().await;
    }

    /// Cuts the links from some hosts to others until the result is dropped. Outages can overlap,
    /// and each one ends separately.
    pub fn outage<'a, T: 'a>(
        &self,
        from: impl IntoIterator<Item = &'a Host<T>>,
        to: impl IntoIterator<Item = &'a Host<T>>,
        how: Cut,
    ) -> Outage {
        let from: Vec<_> = from.into_iter().map(|host| Rc::clone(&host.computer)).collect();
        let to: Vec<_> = to.into_iter().map(|host| Rc::clone(&host.computer)).collect();
        let number = self.cut_links(&from, &to, how);
        Outage { shared: Arc::clone(&self.0.shared), number, began: self.elapsed() }
    }

    /// Waits until a host writes to a stream, and then delays everything that is sent to the host
    /// during `time`. Returns immediately after the delayed data has arrived, so that another fault
    /// can follow before the host sends its next request.
    pub async fn delay_response<T>(&self, to: &Host<T>, time: Duration) {
        let ip = to.address().ip();
        next_change(|| self.shared().network().stream_writes(ip)).await;
        let until = self.shared().now().saturating_add(millis(time));
        self.shared().network().links.held_until.insert(ip, until);
        let text = format!("responses to {} are delayed by {} ms", to.name(), millis(time));
        self.shared().note_fault("delayed response", &text);
        sleep(time).await;
    }

    /// Ends all partitions, cuts and outages.
    pub async fn heal(&self) {
        self.heal_now();
        settle().await;
    }

    /// Loses this share of all packets, and of the segments of streams. Default: 0.
    ///
    /// # Panics
    ///
    /// Panics unless it is between 0 and 1.
    #[track_caller]
    pub fn set_loss(&self, share: f64) {
        assert!((0.0..=1.0).contains(&share), "the loss is {share}; use 0.05 for 5 %");
        self.shared().network().links.loss = share;
        if share > 0.0 {
            self.shared().note_fault("loss", &format!("the network loses {:.0} %", 100.0 * share));
        } else {
            self.shared().note_action("the network loses nothing");
        }
    }

    /// Sets the time that each packet takes, which is at least 1 ms. Default: 1 to 10 ms. A longest
    /// delay below 10 ms makes the world slower.
    ///
    /// # Panics
    ///
    /// Panics if the range is empty.
    #[track_caller]
    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        assert!(!delay.is_empty(), "the delay is {delay:?}; put the shortest one first");
        let [shortest, longest] = [delay.start(), delay.end()].map(|time| millis(*time).max(1));
        self.shared().network().links.delay = shortest..=longest;
        let text = format!("packets take {shortest} to {longest} ms");
        if longest > *DELAY.end() {
            self.shared().note_fault("delay", &text);
        } else {
            self.shared().note_action(&text);
        }
    }

    /// Causes random faults of all kinds for this time, several at once. At the end, all hosts run
    /// again, and everything is mended.
    ///
    /// Each call leaves out some kinds, because one fault can hide the effects of another. Call it
    /// when the programs have started, because a failing disk can prevent a start.
    pub async fn chaos(&self, time: Duration) {
        chaos::run(self, millis(time)).await;
        settle().await;
    }

    /// Returns the number of faults of each kind so far, to check that a test had some.
    #[must_use]
    pub fn faults(&self) -> BTreeMap<&'static str, u64> {
        self.shared().timeline().faults.clone()
    }

    /// Cuts the links from these hosts to all others.
    pub(crate) fn separate(&self, side: &[Rc<Computer>], how: Cut) {
        let mut others = self.computers().borrow().clone();
        others.retain(|other| !side.iter().any(|computer| Rc::ptr_eq(computer, other)));
        self.cut_links(side, &others, how);
    }

    /// Returns the number of the outage.
    pub(crate) fn cut_links(&self, from: &[Rc<Computer>], to: &[Rc<Computer>], how: Cut) -> u64 {
        let outage = self.shared().network().next_number();
        for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
            self.shared().network().links.cut(from.hardware.ip(), to.hardware.ip(), how, outage);
        }
        let [from, to] = [from, to].map(|side| {
            side.iter().map(|computer| computer.hardware.name()).collect::<Vec<_>>().join(", ")
        });
        let (kind, text) = match how {
            Cut::Partition => ("partition", format!("a partition separates {from} from {to}")),
            Cut::OneWay => ("one way", format!("nothing passes from {from} to {to}")),
            Cut::Packets => ("firewall", format!("no packets pass from {from} to {to}")),
            Cut::Streams => ("no streams", format!("no streams pass from {from} to {to}")),
            Cut::Connections => ("stateful firewall", format!("{from} can't connect to {to}")),
            Cut::LongPackets => ("small MTU", format!("nothing long passes from {from} to {to}")),
            Cut::HeavyLoss => ("lossy link", format!("most traffic from {from} to {to} is lost")),
        };
        self.shared().note_fault(kind, &text);
        outage
    }

    pub(crate) fn heal_now(&self) {
        self.shared().network().links.heal();
        self.shared().note_action("the network heals");
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("seed", &self.seed()).finish_non_exhaustive()
    }
}

/// Links that stay cut until this value is dropped: [`World::outage`].
#[must_use = "the outage ends when it is dropped"]
pub struct Outage {
    shared: Arc<Shared>,
    number: u64,
    began: Duration,
}

impl Drop for Outage {
    fn drop(&mut self) {
        self.shared.network().links.end_outage(self.number);
        self.shared.note_action(&format!("the outage that began at {:?} ends", self.began));
    }
}

impl fmt::Debug for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outage").field("began", &self.began).finish_non_exhaustive()
    }
}
