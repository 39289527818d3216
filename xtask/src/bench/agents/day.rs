//! The steps of the day.

use std::io::BufRead as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use serde_json::json;

use super::fleet::{Fleet, wait};
use super::report::{Cost, Meter, print_share};
use super::system::{Kind, SEEDS, Site};
use crate::bench::gauge::to_f64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Step {
    /// Small writes of one agent after the other, a second apart
    Writes,
    /// The same, while a client watches each agent
    Arrival,
    /// A small write of each agent, at the same time
    WritesAtOnce,
    /// An event to all
    Event,
    /// A query to all
    Query,
    /// Each agent takes and releases a lock
    Locks,
    /// A new key for all
    Rotation,
    /// A tenth is killed, and starts again once the others know that
    KillTenth,
    /// Each agent leaves and starts again, a twentieth at a time
    RollingRestart,
    /// All are killed, and start again
    RestartAll,
}

pub(super) struct Day {
    fleet: Fleet,
    rest: Cost,
    /// The number of keys so far.
    keys: usize,
}

const SECOND: Duration = Duration::from_secs(1);
/// The time for the work that follows a start, such as saving the members and closing streams.
const SETTLING: Duration = Duration::from_secs(35);
const REST: Duration = Duration::from_secs(20);
/// The time after writes in which their saves and probes still count.
const AFTERMATH: Duration = Duration::from_secs(6);
/// The time from which a step shows its progress.
const LONG: Duration = Duration::from_secs(60);
const WRITES: usize = 20;
const ROUNDS_AT_ONCE: usize = 3;

impl Day {
    /// Starts the agents. If there are steps, it then measures the rest and each step.
    pub(super) fn run(mut fleet: Fleet, steps: &[Step]) -> Result<()> {
        let (meter, size) = (Meter::start(&fleet)?, fleet.agents.len());
        let settled = fleet.start(0..size).and_then(|()| fleet.settle());
        // The costs and the evidence explain a start that does not settle.
        let start = meter.print("start", &mut fleet);
        let start = settled.and(start)?;
        print_share(start, to_f64((size * size) as u64), "agent and member");
        if steps.is_empty() {
            return Ok(());
        }
        let mut day = Self { fleet, rest: Cost::default(), keys: 0 };
        day.rest()?;
        let mut failed = Vec::new();
        for &step in steps {
            if let Err(error) = day.step(step) {
                println!("{}: {error:#}", name(step));
                failed.push(name(step));
            }
        }
        ensure!(failed.is_empty(), "these steps have failed: {}", failed.join(", "));
        Ok(())
    }

    fn rest(&mut self) -> Result<()> {
        if self.fleet.system.kind != Kind::Serf {
            // A store without writes causes no traffic at all.
            self.write(0)?;
        }
        thread::sleep(SETTLING);
        let meter = Meter::start(&self.fleet)?;
        thread::sleep(REST);
        self.rest = meter.print("rest", &mut self.fleet)?;
        print_share(self.rest, self.size() * self.rest.seconds, "agent and second");
        Ok(())
    }

    fn step(&mut self, step: Step) -> Result<()> {
        if !self.has(step) {
            return Ok(());
        }
        let (meter, keys) = (Meter::start(&self.fleet)?, self.keys);
        let (all, mut arrival) = (self.fleet.agents.len(), None);
        match step {
            Step::Writes => self.writes()?,
            Step::Arrival => arrival = Some(self.arrival()?),
            Step::WritesAtOnce => self.writes_at_once()?,
            Step::Event => self.event()?,
            Step::Query => self.query()?,
            Step::Locks => self.locks()?,
            Step::Rotation => self.rotation()?,
            Step::KillTenth => {
                self.fleet.stop(all - all / 10..all, "KILL")?;
                self.fleet.settle()?;
                self.fleet.start(all - all / 10..all)?;
                self.fleet.settle()?;
            }
            Step::RollingRestart => self.rolling_restart()?,
            Step::RestartAll => {
                self.fleet.stop(0..all, "KILL")?;
                self.fleet.start(0..all)?;
                self.fleet.settle()?;
            }
        }
        let cost = meter.print(&name(step), &mut self.fleet)?;
        if let Some([median, longest]) = arrival {
            println!(
                "  all have a write after {median:.0?}, and the slowest one after {longest:.0?}"
            );
        } else if self.keys > keys {
            let writes = to_f64((self.keys - keys) as u64);
            print_share(
                cost.without(self.rest),
                writes * self.size(),
                "agent and write, without rest",
            );
            self.ensure_all_have_the_keys()?;
        }
        Ok(())
    }

    /// Returns `false` if the system has no such step. Consul's agents keep no copy of its store.
    const fn has(&self, step: Step) -> bool {
        match step {
            Step::Writes | Step::Arrival | Step::WritesAtOnce | Step::Locks => {
                matches!(self.fleet.system.kind, Kind::Mingle)
            }
            Step::Event | Step::Query | Step::Rotation => {
                matches!(self.fleet.system.kind, Kind::Mingle | Kind::Serf)
            }
            Step::KillTenth | Step::RollingRestart | Step::RestartAll => true,
        }
    }

    fn size(&self) -> f64 {
        to_f64(self.fleet.agents.len() as u64)
    }

    fn site(&self, number: usize) -> &Site {
        &self.fleet.agents[number % self.fleet.agents.len()].site
    }

    /// Returns the request that writes a new key.
    fn next_put(&mut self) -> String {
        self.keys += 1;
        format!("PUT /v1/kv/default/k{}", self.keys)
    }

    fn write(&mut self, agent: usize) -> Result<()> {
        let put = self.next_put();
        self.site(agent).call(&put, "1").map(drop)
    }

    fn writes(&mut self) -> Result<()> {
        for turn in 0..WRITES {
            self.write(7 * turn)?;
            thread::sleep(SECOND);
        }
        thread::sleep(AFTERMATH);
        Ok(())
    }

    /// Returns the median and the longest time until all watchers have a write.
    fn arrival(&mut self) -> Result<[Duration; 2]> {
        let watch = |site: &Site| site.send("GET /v1/watch/kv/default", "");
        let mut watchers = self.fleet.running().map(watch).collect::<Result<Vec<_>>>()?;
        let mut times = Vec::new();
        for turn in 0..WRITES {
            thread::sleep(SECOND);
            let began = Instant::now();
            self.write(7 * turn)?;
            let key = format!("\"k{}\"", self.keys);
            for watcher in &mut watchers {
                let mut lines = (&mut watcher.0).lines().map_while(Result::ok);
                ensure!(lines.any(|line| line.contains(&key)), "a watcher has not received {key}");
            }
            times.push(began.elapsed());
        }
        times.sort_unstable();
        Ok([times[WRITES / 2], times[WRITES - 1]])
    }

    fn writes_at_once(&mut self) -> Result<()> {
        for _ in 0..ROUNDS_AT_ONCE {
            let mut sent = Vec::new();
            for agent in 0..self.fleet.agents.len() {
                let put = self.next_put();
                sent.push(self.site(agent).send(&put, "1")?);
            }
            let errors = Vec::from_iter(sent.into_iter().filter_map(|it| it.body().err()));
            thread::sleep(AFTERMATH);
            for error in &errors {
                ensure!(error.to_string().starts_with("status 504"), "a write fails: {error:#}");
            }
            if !errors.is_empty() {
                // They must still arrive.
                println!("  {} writes were not confirmed in time", errors.len());
            }
            self.ensure_all_have_the_keys()?;
        }
        Ok(())
    }

    fn ensure_all_have_the_keys(&self) -> Result<()> {
        self.fleet.running().try_for_each(|site| {
            wait(|| {
                let stores = site.json("GET /v1/kv", "")?;
                ensure!(stores[0]["keys"] == self.keys, "{} lacks writes: {stores}", site.name);
                Ok(())
            })
        })
    }

    fn event(&self) -> Result<()> {
        if self.fleet.system.kind == Kind::Serf {
            self.fleet.system.serf(self.site(0), &["event"], &["deploy"])?;
        } else {
            let answer = self.site(0).json("POST /v1/events", r#"{"name":"deploy"}"#)?;
            ensure!(answer["missing"] == json!([]), "members are missing: {}", answer["missing"]);
        }
        // Serf's command returns before the gossip has begun.
        thread::sleep(2 * SECOND);
        Ok(())
    }

    fn query(&self) -> Result<()> {
        let answers = if self.fleet.system.kind == Kind::Serf {
            let text = self.fleet.system.serf(self.site(0), &["query"], &["load"])?;
            text.matches("Ack from").count()
        } else {
            let text = self.site(0).call("POST /v1/queries", r#"{"name":"load"}"#)?;
            text.matches("\"unheard\"").count()
        };
        ensure!(answers == self.fleet.agents.len(), "only {answers} agents have answered");
        Ok(())
    }

    fn locks(&self) -> Result<()> {
        let voters: Vec<_> = (0..SEEDS.into()).map(|number| &self.site(number).name).collect();
        if self.site(0).json("GET /v1/council", "").is_err() {
            self.site(0).call("POST /v1/council", &json!({ "voters": voters }).to_string())?;
        }
        self.fleet.running().try_for_each(|site| {
            let lease = wait(|| site.json(&format!("POST /v1/council/locks/{}", site.name), ""))?;
            let ticket = lease["ticket"].as_str().context("the lease has no ticket")?;
            site.call(&format!("DELETE /v1/leases/{ticket}"), "").map(drop)
        })
    }

    fn rotation(&self) -> Result<()> {
        const NEW_KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
        if self.fleet.system.kind == Kind::Serf {
            let change = |how| self.fleet.system.serf(self.site(0), &["keys"], &[how, NEW_KEY]);
            return ["-install", "-use"].into_iter().try_for_each(|how| change(how).map(drop));
        }
        let steps = self.site(0).call("POST /v1/cluster/keys/rotate", "{}")?;
        ensure!(!steps.contains("\"error\":\""), "the rotation has stopped: {steps}");
        Ok(())
    }

    fn rolling_restart(&mut self) -> Result<()> {
        let all = self.fleet.agents.len();
        let (mut first, group) = (0, all.div_ceil(20));
        let began = Instant::now();
        while first < all {
            // Seeds are voters, which must keep their majority.
            let end = all.min(first + if self.site(first).is_seed { 1 } else { group });
            self.fleet.stop(first..end, "INT")?;
            self.fleet.start(first..end)?;
            (first..end).try_for_each(|number| self.fleet.settle_at(number))?;
            first = end;
            if began.elapsed() > LONG {
                println!("  {first} have restarted after {:.0?}", began.elapsed());
            }
        }
        self.fleet.settle()
    }
}

fn name(step: Step) -> String {
    step.to_possible_value().expect("no step is hidden").get_name().to_owned()
}
