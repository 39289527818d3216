//! The processes of all agents of one system.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::num::NonZero;
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::evidence::Evidence;
use super::system::{SEEDS, Site, System};
use super::throttle::{self, Throttle};
use crate::bench::crowd::address;
use crate::bench::gauge;

pub(super) struct Fleet {
    pub(super) system: System,
    pub(super) agents: Vec<Agent>,
    pace: Pace,
    throttle: Option<Throttle>,
    /// The processor time of the processes that have ended.
    spent: Duration,
}

/// The speed at which agents start and run.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Pace {
    /// The time between the starts of two agents, in milliseconds.
    #[arg(long = "pace", default_value_t = 20, value_name = "MS")]
    pause: u64,
    /// After so many starts, wait until the processors have room again. Joins that come together
    /// share packets, so groups cost less than a slow pace.
    #[arg(long, value_name = "AGENTS")]
    group: Option<NonZero<usize>>,
    /// Let every third agent run for only a tenth of each period of so many milliseconds, like a
    /// container at its CPU limit. Linux uses a period of 100.
    #[arg(long, value_name = "MS")]
    throttle: Option<NonZero<u64>>,
}

impl Pace {
    fn pause(self, started: usize) -> Result<()> {
        thread::sleep(Duration::from_millis(self.pause));
        if self.group.is_none_or(|group| started % group != 0) {
            return Ok(());
        }
        wait(|| {
            let load = gauge::load_during(Duration::from_secs(1))?;
            ensure!(load < 0.85, "the processors stay {:.0} % busy", load * 100.0);
            Ok(())
        })
    }
}

pub(super) struct Agent {
    pub(super) site: Site,
    process: Option<Child>,
    log: BufReader<File>,
    /// The times in which its process ran.
    runs: Vec<Range<SystemTime>>,
}

/// The longest wait for a state of all agents.
const PATIENCE: Duration = Duration::from_secs(300);
/// The pause before an agent is asked again.
const POLL: Duration = Duration::from_millis(50);
/// The time for which a verdict may still be about the process before.
const RESTART: Duration = Duration::from_secs(2);

impl Fleet {
    pub(super) fn new(system: System, folder: &Path, size: u16, pace: Pace) -> Result<Self> {
        ensure!(
            !fs::exists(folder)?,
            "{} has the state of another day; remove it",
            folder.display()
        );
        let agent = |number: u16| {
            let name = format!("n{number}");
            let (folder, ip) = (folder.join(&name), address(number.into()));
            fs::create_dir_all(&folder)?;
            File::create(folder.join("log"))?;
            let log = BufReader::new(File::open(folder.join("log"))?);
            let site = Site { name, ip, folder, is_seed: number < SEEDS };
            Ok(Agent { site, process: None, log, runs: Vec::new() })
        };
        let agents = (0..size).map(agent).collect::<Result<_>>()?;
        let throttle =
            pace.throttle.map(|period| Throttle::start(Duration::from_millis(period.get())));
        Ok(Self { system, agents, pace, throttle, spent: Duration::ZERO })
    }

    pub(super) fn start(&mut self, numbers: Range<usize>) -> Result<()> {
        for (started, number) in (1..).zip(numbers) {
            let agent = &mut self.agents[number];
            let log = File::options().append(true).open(agent.site.folder.join("log"))?;
            let mut command = self.system.agent(&agent.site)?;
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            let process = agent.process.insert(command.spawn().context("can't start an agent")?);
            if let Some(throttle) = self.throttle.as_ref().filter(|_| number % 3 == 2) {
                throttle.add(process.id());
            }
            agent.runs.push(SystemTime::now()..SystemTime::now() + Duration::from_secs(86_400));
            self.pace.pause(started)?;
        }
        Ok(())
    }

    /// Sends a signal to these agents at once, and waits until they have ended.
    pub(super) fn stop(&mut self, numbers: Range<usize>, signal: &str) -> Result<()> {
        let mut processes = Vec::new();
        for agent in &mut self.agents[numbers] {
            processes.extend(agent.process.take());
            agent.runs.last_mut().into_iter().for_each(|run| run.end = SystemTime::now());
        }
        throttle::signal(signal, processes.iter().map(Child::id))?;
        self.release(&processes)?;
        for mut process in processes {
            // The kernel keeps the statistics of a process until its parent waits for it.
            while !gauge::has_ended(process.id())? {
                thread::sleep(Duration::from_millis(2));
            }
            self.spent += gauge::processor_time(process.id())?;
            process.wait()?;
        }
        Ok(())
    }

    fn release(&self, processes: &[Child]) -> Result<()> {
        self.throttle.iter().try_for_each(|it| it.release(processes.iter().map(Child::id)))
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = u32> {
        self.agents.iter().filter_map(|agent| agent.process.as_ref()).map(Child::id)
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Site> {
        self.agents.iter().filter(|agent| agent.process.is_some()).map(|agent| &agent.site)
    }

    /// Returns the processor time of all agents that have run.
    pub(super) fn processor_time(&self) -> Result<Duration> {
        Ok(self.spent + self.processes().map(gauge::processor_time).sum::<Result<Duration>>()?)
    }

    /// Waits until each running agent lists exactly the running ones as healthy.
    pub(super) fn settle(&self) -> Result<()> {
        (0..self.agents.len()).try_for_each(|number| self.settle_at(number))
    }

    pub(super) fn settle_at(&self, number: usize) -> Result<()> {
        let Agent { site, process: Some(process), .. } = &self.agents[number] else {
            return Ok(());
        };
        let running = self.running().count() as u64;
        let has_ended = wait(|| {
            if gauge::has_ended(process.id())? {
                return Ok(true);
            }
            let healthy = self.system.healthy(site)?;
            ensure!(healthy == running, "{} lists {healthy} of {running} as healthy", site.name);
            Ok(false)
        })?;
        let log = || fs::read_to_string(site.folder.join("log")).unwrap_or_default();
        ensure!(
            !has_ended,
            "{} has ended: {}",
            site.name,
            log().lines().last().unwrap_or_default()
        );
        Ok(())
    }

    /// Reads the log lines since the last call.
    pub(super) fn take_evidence(&mut self) -> Result<Evidence> {
        let mut evidence = Evidence::default();
        for agent in &mut self.agents {
            for line in (&mut agent.log).lines() {
                evidence.read(&agent.site.name, &line?);
            }
        }
        Ok(evidence)
    }

    /// Returns a report on each agent that was declared dead while it ran.
    pub(super) fn false_deaths(&self, evidence: &Evidence) -> Vec<String> {
        let report = |agent: &Agent| {
            let was_running =
                |at| agent.runs.iter().any(|it| it.start + RESTART < at && at < it.end);
            evidence.false_death(&agent.site.name, was_running)
        };
        self.agents.iter().filter_map(report).collect()
    }
}

impl Drop for Fleet {
    /// Kills all before it waits for any. The others would otherwise fill the machine with their verdicts.
    fn drop(&mut self) {
        let mut processes = Vec::from_iter(self.agents.drain(..).filter_map(|it| it.process));
        // This fails if the agent has already ended.
        processes.iter_mut().for_each(|process| drop(process.kill()));
        drop(self.release(&processes));
        processes.iter_mut().for_each(|process| drop(process.wait()));
    }
}

/// Repeats a check until it succeeds, and returns its last error if that takes too long.
pub(super) fn wait<T>(mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match check() {
            Err(_) if Instant::now() < deadline => thread::sleep(POLL),
            result => return result,
        }
    }
}
