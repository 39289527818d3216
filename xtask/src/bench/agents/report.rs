//! Measures what all agents spend during a step, and prints it as a row of a table.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::fleet::Fleet;
use super::system::Kind;
use crate::bench::gauge::{self, to_f64};

/// The sum of the costs of all agents.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) seconds: f64,
    pub(super) processor_seconds: f64,
    /// The bytes on the network, with IP headers.
    pub(super) bytes: f64,
}

impl Cost {
    /// Subtracts the cost of resting for the same time.
    pub(super) fn without(self, rest: Self) -> Self {
        let times = self.seconds / rest.seconds;
        Self {
            seconds: self.seconds,
            processor_seconds: self.processor_seconds - times * rest.processor_seconds,
            bytes: self.bytes - times * rest.bytes,
        }
    }
}

/// A running measurement.
pub(super) struct Meter {
    began: Instant,
    processor_time: Duration,
    bytes: u64,
    /// Counts the descriptors of the first agent until the sender is dropped, and returns their peak.
    sampler: (Sender<()>, JoinHandle<usize>),
}

const SAMPLE: Duration = Duration::from_millis(10);

impl Meter {
    pub(super) fn start(fleet: &Fleet) -> Result<Self> {
        let ((stop, stopped), first) = (channel(), fleet.processes().next());
        let sampler = thread::spawn(move || {
            let mut peak = 0;
            while stopped.recv_timeout(SAMPLE) == Err(RecvTimeoutError::Timeout) {
                peak = peak.max(first.and_then(|it| gauge::descriptors(it).ok()).unwrap_or(0));
            }
            peak
        });
        let (processor_time, bytes) = (fleet.processor_time()?, gauge::own_octets()?);
        Ok(Self { began: Instant::now(), processor_time, bytes, sampler: (stop, sampler) })
    }

    /// Ends the measurement, and prints its row.
    pub(super) fn print(self, step: &str, fleet: &mut Fleet) -> Result<Cost> {
        let cost = Cost {
            seconds: self.began.elapsed().as_secs_f64(),
            bytes: to_f64(gauge::own_octets()? - self.bytes),
            processor_seconds: (fleet.processor_time()? - self.processor_time).as_secs_f64(),
        };
        drop(self.sampler.0);
        let mut descriptors = self.sampler.1.join().expect("counting does not panic");
        let mut memory = Vec::new();
        for process in fleet.processes() {
            descriptors = descriptors.max(gauge::descriptors(process)?);
            memory.push(gauge::memory_kib(process)?);
        }
        memory.sort_unstable();
        let evidence = fleet.take_evidence()?;
        let false_deaths = fleet.false_deaths(&evidence);
        let dead = match fleet.system.kind {
            Kind::Mingle => false_deaths.len().to_string(),
            Kind::Serf | Kind::Consul => "-".to_owned(),
        };
        let Cost { seconds, processor_seconds, bytes } = cost;
        println!(
            "{step:16} {seconds:8.2} {processor_seconds:11.2} {:9.2} {:10.1} {descriptors:11} {dead:>12}",
            bytes / 1e6,
            to_f64(memory[memory.len() / 2]) / 1024.0,
        );
        false_deaths.iter().for_each(|report| println!("{report}"));
        if evidence.failed_checks > 0 {
            println!("  failed health checks: {}", evidence.failed_checks);
        }
        Ok(cost)
    }
}

pub(super) fn print_heading(version: &str, agents: u16) {
    println!("\n{version}, {agents} agents");
    println!("step              seconds processor s        MB median MiB descriptors healthy dead");
}

/// Prints a cost divided by `count`, below the row of its step.
pub(super) fn print_share(cost: Cost, count: f64, unit: &str) {
    let (bytes, millis) = (cost.bytes / count, cost.processor_seconds * 1e3 / count);
    println!("  {bytes:.0} B and {millis:.3} ms for each {unit}");
}
