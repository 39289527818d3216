//! Random faults.

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::sleep;

use crate::computer::Computer;
use crate::disk::Condition;
use crate::network::Cut;
use crate::shared::Millis;
use crate::world::World;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Partition,
    OneWay,
    Firewall,
    Loss,
    Delay,
    Unplug,
    Kill,
    PowerCut,
    /// A power cut of all hosts at once.
    Blackout,
    Pause,
    Clock,
    FullDisk,
    SlowDisk,
    FailingDisk,
}

const KINDS: [Kind; 14] = [
    Kind::Partition,
    Kind::OneWay,
    Kind::Firewall,
    Kind::Loss,
    Kind::Delay,
    Kind::Unplug,
    Kind::Kill,
    Kind::PowerCut,
    Kind::Blackout,
    Kind::Pause,
    Kind::Clock,
    Kind::FullDisk,
    Kind::SlowDisk,
    Kind::FailingDisk,
];

/// A fault that has not ended.
struct Fault {
    ends: Millis,
    /// The hosts that get no other fault meanwhile. A fault of the network has none.
    hosts: Vec<Rc<Computer>>,
    mend: Mend,
}

enum Mend {
    Heal,
    SetLoss(f64),
    SetDelay(RangeInclusive<Millis>),
    PlugIn,
    Restart,
    Resume,
    SetClock,
    Disk,
    /// Gives a program time to open its files, so that a failing disk does not prevent its start.
    Nothing,
}

/// The time that a program gets to start.
const START: Millis = 500;
/// The lengths of faults. Short ones end before any timeout, and long ones after most of them.
const LENGTH: RangeInclusive<Millis> = 20..=40_000;

struct Chaos<'a> {
    world: &'a World,
    random: Rng,
    faults: Vec<Fault>,
}

pub(crate) async fn run(world: &World, time: Millis) {
    let mut chaos = Chaos { world, random: Rng::with_seed(world.random(..)), faults: Vec::new() };
    let mut kinds = KINDS.to_vec();
    chaos.random.shuffle(&mut kinds);
    kinds.truncate(chaos.random.usize(2..=KINDS.len()));
    let longest_pause = chaos.random.u64(2_000..=12_000);
    let (now, mut next) = (|| world.shared().now(), world.shared().now());
    let end = now().saturating_add(time);
    while now() < end {
        if now() >= next {
            let kind = kinds[chaos.random.usize(..kinds.len())];
            chaos.begin(kind);
            next = now() + chaos.random.u64(1..=longest_pause);
        }
        let wake = chaos.faults.iter().map(|fault| fault.ends).fold(next.min(end), Millis::min);
        sleep(Duration::from_millis(wake.saturating_sub(now()))).await;
        chaos.mend_until(now());
    }
    chaos.mend_until(Millis::MAX);
}

impl Chaos<'_> {
    fn begin(&mut self, kind: Kind) {
        let mut hosts = self.world.computers().borrow().clone();
        self.random.shuffle(&mut hosts);
        let begun = match kind {
            Kind::Partition | Kind::OneWay | Kind::Firewall | Kind::Loss | Kind::Delay => {
                self.disturb_network(kind, &hosts).map(|mend| (mend, Vec::new()))
            }
            _ => {
                hosts.retain(|host| !self.is_busy(host));
                hosts.truncate(if kind == Kind::Blackout { hosts.len() } else { 1 });
                let mends: Vec<_> =
                    hosts.iter().map(|host| self.disturb_host(kind, host)).collect();
                mends.into_iter().next().map(|mend| (mend, hosts))
            }
        };
        let ends = self.world.shared().now() + self.spread(LENGTH);
        self.faults.extend(begun.map(|(mend, hosts)| Fault { ends, hosts, mend }));
    }

    fn is_busy(&self, host: &Rc<Computer>) -> bool {
        self.faults.iter().flat_map(|fault| &fault.hosts).any(|other| Rc::ptr_eq(host, other))
    }

    /// Returns `None` if the fault does not fit in now.
    fn disturb_network(&mut self, kind: Kind, hosts: &[Rc<Computer>]) -> Option<Mend> {
        let links = self.world.shared().network().links.clone();
        let has = |is_same: fn(&Mend) -> bool| self.faults.iter().any(|fault| is_same(&fault.mend));
        let how = match kind {
            Kind::Loss if !has(|mend| matches!(mend, Mend::SetLoss(_))) => {
                self.world.set_loss(0.01 + 0.4 * self.random.f64());
                return Some(Mend::SetLoss(links.loss));
            }
            Kind::Delay if !has(|mend| matches!(mend, Mend::SetDelay(_))) => {
                let longest = Duration::from_millis(self.spread(20..=1500));
                self.world.set_delay(longest / self.random.u32(1..=20)..=longest);
                return Some(Mend::SetDelay(links.delay));
            }
            Kind::Partition => Cut::Partition,
            Kind::OneWay => Cut::OneWay,
            Kind::Firewall => Cut::Packets,
            _ => return None,
        };
        if hosts.len() < 2 {
            return None;
        }
        let (side, others) = hosts.split_at(self.random.usize(1..hosts.len()));
        // If some hosts reach both sides, the sides disagree about who is alive.
        let cut_off =
            if self.random.bool() { others.len() } else { self.random.usize(1..=others.len()) };
        self.world.cut_links(side, &others[..cut_off], how);
        Some(Mend::Heal)
    }

    fn disturb_host(&mut self, kind: Kind, host: &Computer) -> Mend {
        let on_disk = |condition| {
            host.set_disk(condition);
            Mend::Disk
        };
        match kind {
            Kind::Unplug => {
                host.unplug();
                Mend::PlugIn
            }
            Kind::Kill => {
                host.kill();
                Mend::Restart
            }
            Kind::PowerCut | Kind::Blackout => {
                host.power_cut();
                Mend::Restart
            }
            Kind::Pause => {
                host.pause();
                Mend::Resume
            }
            Kind::Clock => {
                const YEAR: Millis = 365 * 24 * 3_600_000;
                let (right, error) =
                    (self.world.wall_clock(), Duration::from_millis(self.spread(1000..=YEAR)));
                host.set_clock(if self.random.bool() { right + error } else { right - error });
                Mend::SetClock
            }
            Kind::FullDisk => on_disk(Condition::Full),
            Kind::FailingDisk => on_disk(Condition::Failing),
            Kind::SlowDisk => {
                on_disk(Condition::Slow(Duration::from_millis(self.spread(20..=3000))))
            }
            Kind::Partition | Kind::OneWay | Kind::Firewall | Kind::Loss | Kind::Delay => {
                Mend::Nothing
            }
        }
    }

    /// Ends the faults that are due by this time.
    fn mend_until(&mut self, time: Millis) {
        let due: Vec<_> = self.faults.extract_if(.., |fault| fault.ends <= time).collect();
        for Fault { hosts, mend, .. } in due {
            let each = |mend: &dyn Fn(&Computer)| hosts.iter().for_each(|host| mend(host));
            match mend {
                Mend::Heal => {
                    self.faults.retain(|fault| !matches!(fault.mend, Mend::Heal));
                    self.world.heal_now();
                }
                Mend::SetLoss(share) => self.world.set_loss(share),
                Mend::SetDelay(delay) => {
                    let time = |millis: &Millis| Duration::from_millis(*millis);
                    self.world.set_delay(time(delay.start())..=time(delay.end()));
                }
                Mend::PlugIn => each(&Computer::plug_in),
                Mend::Resume => each(&Computer::resume),
                Mend::SetClock => each(&|host| host.set_clock(self.world.wall_clock())),
                Mend::Disk => each(&|host| host.set_disk(Condition::Healthy)),
                Mend::Restart => {
                    each(&Computer::restart);
                    let ends = self.world.shared().now() + START;
                    self.faults.push(Fault { ends, hosts, mend: Mend::Nothing });
                }
                Mend::Nothing => {}
            }
        }
    }

    /// Returns a number from the range, in which each power of two is equally likely.
    fn spread(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (least, most) = range.into_inner();
        let low = least << self.random.u32(..=(most / least).ilog2());
        self.random.u64(low..=most.min(2 * low))
    }
}
