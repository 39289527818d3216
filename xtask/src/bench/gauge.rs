//! Reads the kernel's statistics of a process and of its network namespace.

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZero;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

/// All statistics at one moment.
#[derive(Clone, Debug)]
pub(super) struct Gauge {
    at: Instant,
    /// CPU time by thread, in nanoseconds. The time of threads that have ended is lost.
    threads: BTreeMap<u32, u64>,
    /// The time that the machine's processors were busy, in hundredths of a second.
    busy: u64,
    /// The number of UDP datagrams that the namespace has sent.
    datagrams: u64,
    /// The number of TCP connections that the namespace has opened.
    opens: u64,
    /// The number of bytes that the namespace has sent, including IP headers.
    octets: u64,
}

impl Gauge {
    /// Reads the current statistics.
    ///
    /// # Errors
    ///
    /// Fails if the process has ended.
    pub(super) fn read(process: u32) -> Result<Self> {
        let net = |file: &str| read(&format!("/proc/{process}/net/{file}"));
        let (snmp, netstat) = (net("snmp")?, net("netstat")?);
        Ok(Self {
            at: Instant::now(),
            threads: threads(process)?,
            busy: busy()?,
            datagrams: counter(&snmp, "Udp", "OutDatagrams")?,
            opens: counter(&snmp, "Tcp", "ActiveOpens")?,
            octets: counter(&netstat, "IpExt", "OutOctets")?,
        })
    }

    /// Returns the cost since `before`, divided by the number of nodes.
    pub(super) fn since(&self, before: &Self, nodes: u32) -> Value {
        let elapsed = self.at.duration_since(before.at);
        let own = self.on_processor_since(before);
        let each_second = |count: u64| to_f64(count) / f64::from(nodes) / elapsed.as_secs_f64();
        json!({
            "seconds": elapsed.as_secs_f64(),
            "cpu_s": own.as_secs_f64(),
            "cpu_us_per_node_s": own.as_secs_f64() * 1e6 / f64::from(nodes) / elapsed.as_secs_f64(),
            "datagrams_per_node_s": each_second(self.datagrams - before.datagrams),
            "opens_per_node_s": each_second(self.opens - before.opens),
            "ip_bytes_per_node_s": each_second(self.octets - before.octets),
            "ip_bytes_per_node": to_f64(self.octets - before.octets) / f64::from(nodes),
            "foreign_cpu": self.foreign_since(before, elapsed, own),
        })
    }

    fn on_processor_since(&self, before: &Self) -> Duration {
        let spent = |(thread, &now): (&u32, &u64)| {
            now.saturating_sub(before.threads.get(thread).copied().unwrap_or(0))
        };
        Duration::from_nanos(self.threads.iter().map(spent).sum())
    }

    /// Returns the share of the machine's CPU time that other processes used.
    fn foreign_since(&self, before: &Self, elapsed: Duration, own: Duration) -> f64 {
        let busy = to_f64(self.busy.saturating_sub(before.busy)) / TICKS;
        ((busy - own.as_secs_f64()) / capacity(elapsed)).max(0.0)
    }
}

/// Sleeps, and returns the share of that time in which the machine's processors were busy.
pub(super) fn load_during(pause: Duration) -> Result<f64> {
    let (began, before) = (Instant::now(), busy()?);
    thread::sleep(pause);
    Ok(to_f64(busy()? - before) / TICKS / capacity(began.elapsed()))
}

/// Returns the seconds of processor time that the machine has in this time.
fn capacity(time: Duration) -> f64 {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    time.as_secs_f64() * to_f64(processors as u64)
}

/// The number of units of `/proc/stat` in a second.
const TICKS: f64 = 100.0;

/// Returns the anonymous memory of a process in KiB, without the pages of its program file.
///
/// # Errors
///
/// Fails if the process has ended.
pub(super) fn memory_kib(process: u32) -> Result<u64> {
    let status = read(&format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("/proc/{process}/status has no RssAnon"))
}

/// Returns the processor time of a process, which includes its threads that have ended.
pub(super) fn processor_time(process: u32) -> Result<Duration> {
    let fields = stat(process)?;
    let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<u64>);
    Ok(Duration::from_secs_f64(to_f64(ticks.sum::<Result<_, _>>()?) / TICKS))
}

/// Returns `true` if a process has ended, and its parent has not waited for it yet.
pub(super) fn has_ended(process: u32) -> Result<bool> {
    Ok(stat(process)?.starts_with('Z'))
}

/// Returns the fields of a process's statistics that follow its name.
fn stat(process: u32) -> Result<String> {
    let line = read(&format!("/proc/{process}/stat"))?;
    Ok(line.rsplit_once(") ").context("the statistics of a process have no name")?.1.to_owned())
}

pub(super) fn descriptors(process: u32) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{process}/fd"))?.count())
}

/// Returns the bytes that the namespace of this process has sent, including IP headers.
pub(super) fn own_octets() -> Result<u64> {
    counter(&read("/proc/self/net/netstat")?, "IpExt", "OutOctets")
}

fn threads(process: u32) -> Result<BTreeMap<u32, u64>> {
    let mut threads = BTreeMap::new();
    let folder = format!("/proc/{process}/task");
    for entry in fs::read_dir(&folder).with_context(|| format!("reading {folder}"))? {
        let name = entry?.file_name();
        let Some(thread) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
        // This fails if the thread has ended since the folder was read.
        let Ok(line) = fs::read_to_string(format!("{folder}/{thread}/schedstat")) else { continue };
        let spent = line.split_whitespace().next().and_then(|word| word.parse().ok());
        threads.insert(thread, spent.unwrap_or(0));
    }
    Ok(threads)
}

/// Returns the busy time of all processors: the total without idle time, I/O wait, and guest time,
/// which the kernel counts twice.
fn busy() -> Result<u64> {
    let stat = read("/proc/stat")?;
    let line = stat.lines().next().and_then(|line| line.strip_prefix("cpu "));
    let words = line.context("the first line of /proc/stat is not about cpu")?.split_whitespace();
    let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
    Ok(numbers
        .iter()
        .take(8)
        .enumerate()
        .filter(|(i, _)| ![3, 4].contains(i))
        .map(|(_, n)| n)
        .sum())
}

/// Finds a counter in a table that has a line of names and then a line of values for each group.
fn counter(table: &str, group: &str, name: &str) -> Result<u64> {
    let mut lines =
        table.lines().filter_map(|line| line.split_once(": ")).filter(|(of, _)| *of == group);
    let found = lines.next().zip(lines.next()).and_then(|((_, names), (_, values))| {
        let place = names.split_whitespace().position(|other| other == name)?;
        values.split_whitespace().nth(place)?.parse().ok()
    });
    found.with_context(|| format!("the kernel does not count {group} {name}"))
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("reading {path}"))
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
pub(super) fn to_f64(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_found_by_name() {
        let table = "Ip: A B\nIp: 1 2\nUdp: InDatagrams OutDatagrams\nUdp: 7 9\n";
        assert_eq!(counter(table, "Udp", "OutDatagrams").unwrap(), 9);
        let error = counter(table, "Udp", "Else").unwrap_err().to_string();
        assert_eq!(error, "the kernel does not count Udp Else");
    }

    #[test]
    fn our_own_cpu_time_is_measured() {
        let before = Gauge::read(std::process::id()).unwrap();
        let begin = Instant::now();
        let spent = || Gauge::read(std::process::id()).unwrap().on_processor_since(&before);
        while spent() < Duration::from_millis(5) {
            assert!(begin.elapsed() < Duration::from_secs(30), "{:?}", spent());
        }
        assert!(memory_kib(std::process::id()).unwrap() > 100);
    }
}
