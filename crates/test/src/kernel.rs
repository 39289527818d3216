//! The system calls of the library, as a host answers them.

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use mingle::host::{SimulatedDisk, Simulation};
use mingle::sync::lock;

use crate::disk::Drive;
use crate::shared::{Millis, Shared};

/// The parts of a host that outlast its processes.
#[derive(Debug)]
pub(crate) struct Hardware {
    pub(crate) world: Arc<Shared>,
    pub(crate) index: u16,
    drive: Mutex<Drive>,
    /// The time of day to which the clock was last set, and the moment of that.
    clock: Mutex<(SystemTime, Millis)>,
    /// The handles of the replicas of the last process.
    pub(crate) shown: Mutex<Memory>,
    /// The copies from a snapshot with which the present process continues.
    pub(crate) resumed: Mutex<Memory>,
}

/// Something of each replica, by its name.
pub(crate) type Memory = BTreeMap<String, Box<dyn Any + Send>>;

/// The port of [`Builder::bind`](mingle::Builder::bind), unless a program sets another one.
const DEFAULT_PORT: u16 = 7946;

impl Hardware {
    pub(crate) fn new(world: &Arc<Shared>, index: u16) -> Self {
        let drive = Mutex::new(Drive::new(world.fork_random()));
        let clock = Mutex::new((world.wall_clock(), world.now()));
        let (shown, resumed) = Default::default();
        Self { world: Arc::clone(world), index, drive, clock, shown, resumed }
    }

    pub(crate) fn name(&self) -> String {
        format!("host-{}", self.index)
    }

    pub(crate) fn ip(&self) -> IpAddr {
        ip_of(self.index)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (self.ip(), DEFAULT_PORT).into()
    }

    pub(crate) fn wall_clock(&self) -> SystemTime {
        let (time, set_at) = *lock(&self.clock);
        time + Duration::from_millis(self.world.now() - set_at)
    }

    pub(crate) fn set_wall_clock(&self, time: SystemTime) {
        *lock(&self.clock) = (time, self.world.now());
    }

    pub(crate) fn drive(&self) -> MutexGuard<'_, Drive> {
        let mut drive = lock(&self.drive);
        drive.set_time(self.world.now(), self.wall_clock());
        drive
    }
}

/// Returns an address that ends with the number in the name of the host.
pub(crate) fn ip_of(index: u16) -> IpAddr {
    let [high, low] = index.to_be_bytes();
    Ipv4Addr::new(10, 1, high, low).into()
}

/// The view that one process has of its host.
#[derive(Clone, Debug)]
pub(crate) struct Kernel {
    pub(crate) hardware: Arc<Hardware>,
    is_alive: Arc<AtomicBool>,
    random: Arc<Mutex<Rng>>,
}

impl Kernel {
    pub(crate) fn new(hardware: &Arc<Hardware>) -> Self {
        let random = Arc::new(Mutex::new(hardware.world.fork_random()));
        Self { hardware: Arc::clone(hardware), is_alive: Arc::new(true.into()), random }
    }

    /// Refuses all further calls, so that destructors cannot turn a crash into a clean stop.
    pub(crate) fn end(&self) {
        self.is_alive.store(false, Ordering::Relaxed);
    }

    pub(crate) fn check_alive(&self) -> io::Result<()> {
        if self.is_alive.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(io::Error::other("the process has ended"))
    }

    pub(crate) fn random(&self) -> MutexGuard<'_, Rng> {
        lock(&self.random)
    }
}

impl Simulation for Kernel {
    fn name(&self) -> String {
        self.hardware.name()
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.hardware.world.now())
    }

    fn wall_clock(&self) -> SystemTime {
        self.hardware.wall_clock()
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.random().fill(bytes);
    }

    fn disk(&self) -> &dyn SimulatedDisk {
        self
    }

    fn show_memory(&self, replica: &str, handle: Box<dyn Any + Send>) {
        lock(&self.hardware.shown).insert(replica.to_owned(), handle);
    }

    fn take_memory(&self, replica: &str) -> Option<Box<dyn Any + Send>> {
        lock(&self.hardware.resumed).remove(replica)
    }
}

/// The machine of the test itself. It has only clocks, because work of the library that ran there
/// would escape the faults of its host.
#[derive(Debug)]
pub(crate) struct Outside(pub(crate) Arc<Shared>);

const NO_HOST: &str = "an async function of mingle needs a host; call it in `Host::run`";

impl Simulation for Outside {
    fn name(&self) -> String {
        "the test".to_owned()
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.0.now())
    }

    fn wall_clock(&self) -> SystemTime {
        self.0.wall_clock()
    }

    fn fill_random(&self, _: &mut [u8]) {
        panic!("{NO_HOST}");
    }

    fn disk(&self) -> &dyn SimulatedDisk {
        panic!("{NO_HOST}")
    }
}
