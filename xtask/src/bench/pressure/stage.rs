//! The cluster of a case: three agents, of which the first is under load.

use std::io::{PipeReader, pipe};
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::Case;
use crate::agent::loopback::{Agent, Place, get};
use crate::wait::until;

/// Agents in a cluster.
const AGENTS: u8 = 3;
/// The time after the load in which a suspicion may still begin: two probe intervals.
const AFTERMATH: Duration = Duration::from_secs(2);
/// The changes that show that a member was suspected. A later change replaces the
/// suspicion in the view.
const SUSPICIOUS: [&str; 4] = ["suspected", "recovered", "failed", "left"];

/// A cluster that knows all its members.
#[derive(Debug)]
pub(super) struct Stage {
    agents: Vec<Agent>,
    /// The reading end of a pipe that is never read.
    _unread: PipeReader,
    /// The delays before the load began.
    before: Delays,
}

/// The delays of an agent's deadlines.
#[derive(Debug, Default)]
struct Delays {
    longest: Duration,
    /// The buckets of the histogram: the upper bound in seconds, as text, and the number of
    /// deadlines up to it.
    buckets: Vec<(String, u64)>,
}

impl Delays {
    fn read(metrics: &str) -> Result<Self> {
        let longest = value(metrics, "mingle_loop_lag_max_microseconds")?;
        let lines = metrics.lines().filter_map(|line| line.strip_prefix(BUCKET));
        let bucket = |line: &str| {
            let (bound, count) = line.split_once("\"} ")?;
            Some((bound.to_owned(), count.parse().ok()?))
        };
        let buckets = lines.filter_map(bucket).collect();
        Ok(Self { longest: Duration::from_micros(longest), buckets })
    }

    /// Returns the longest delay since `before`. If there was a longer one earlier, returns the
    /// upper bound of the bucket instead.
    fn since(&self, before: &Self) -> Duration {
        if self.longest > before.longest {
            return self.longest;
        }
        let before = |bound: &str| before.buckets.iter().find(|(other, _)| other == bound);
        let new =
            |(bound, count): &(String, u64)| count - before(bound).map_or(0, |(_, count)| *count);
        let all = self.buckets.last().map_or(0, new);
        let highest = self.buckets.iter().find(|bucket| new(bucket) == all);
        let seconds = highest.and_then(|(bound, _)| bound.parse().ok());
        // The last bucket has no bound.
        let bound = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        bound.unwrap_or(self.longest).min(self.longest)
    }
}

const BUCKET: &str = "mingle_loop_lag_seconds_bucket{le=\"";

/// Returns the value of a metric. `name` includes the labels as in `/metrics`.
fn value(metrics: &str, name: &str) -> Result<u64> {
    let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|value| value.parse().ok()).with_context(|| format!("there is no metric {name}"))
}

/// The destination of the log of the agent under load.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reader {
    File,
    None,
}

impl Stage {
    /// Starts the agents, and waits until they know each other.
    ///
    /// # Errors
    ///
    /// Fails if an agent does not start, or if they do not find each other in time.
    pub(super) fn start(program: &Path, folder: &Path, cluster: u8, case: &Case) -> Result<Self> {
        let first = Place { cluster, agent: 1 };
        let seed = first.gossip().to_string();
        let (unread, writer) = pipe()?;
        let pressed = match case.reader {
            Reader::File => Agent::start(program, folder, first, case.flags)?,
            Reader::None => Agent::start_with(program, first, case.flags, writer.into())?,
        };
        let mut agents = vec![pressed];
        for agent in 2..=AGENTS {
            let place = Place { cluster, agent };
            agents.push(Agent::start(program, folder, place, &["--join", &seed])?);
        }
        let stage = Self { agents, _unread: unread, before: Delays::default() };
        until("the agents find each other", || stage.is_complete())?;
        Ok(stage)
    }

    fn is_complete(&self) -> Result<bool> {
        for agent in &self.agents {
            let members: Value = serde_json::from_str(&get(agent.place.http(), "/v1/members")?)?;
            if members.as_array().map(Vec::len) != Some(self.agents.len()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The place of the agent under load.
    pub(super) fn place(&self) -> Place {
        self.agents[0].place
    }

    /// The process of the agent under load.
    pub(super) fn process(&self) -> u32 {
        self.agents[0].process.id()
    }

    /// Returns a metric of the agent under load. `name` includes the labels as in `/metrics`.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not respond, or has no such metric.
    pub(super) fn metric(&self, name: &str) -> Result<u64> {
        value(&self.agents[0].metrics()?, name)
    }

    /// Begins the measurement. Without it, it begins with the agent.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not respond.
    pub(super) fn begin(&mut self) -> Result<()> {
        self.before = Delays::read(&self.agents[0].metrics()?)?;
        Ok(())
    }

    /// The longest delay of a deadline of the agent under load.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not respond.
    pub(super) fn longest_delay(&self) -> Result<Duration> {
        Ok(Delays::read(&self.agents[0].metrics()?)?.since(&self.before))
    }

    /// The agents that another one has suspected.
    ///
    /// # Errors
    ///
    /// Fails if an agent does not respond.
    pub(super) fn suspected(&self) -> Result<Vec<String>> {
        thread::sleep(AFTERMATH);
        let mut suspected = Vec::new();
        for member in &self.agents {
            let name = member.place.name();
            let path = format!("/v1/members/{name}/why");
            for other in self.agents.iter().filter(|other| other.place != member.place) {
                let why: Value = serde_json::from_str(&get(other.place.http(), &path)?)?;
                let timeline = why["timeline"].as_array().context("there is no timeline")?;
                let changes = timeline.iter().filter_map(|it| it["member"]["change"].as_str());
                if changes.into_iter().any(|change| SUSPICIOUS.contains(&change)) {
                    suspected.push(name.clone());
                    break;
                }
            }
        }
        Ok(suspected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_delays_are_not_counted() {
        let page = |longest: u64, counts: [u64; 3]| {
            let bounds = ["0.008", "0.032", "+Inf"];
            let buckets = bounds.iter().zip(counts);
            let buckets = buckets.map(|(bound, count)| format!("{BUCKET}{bound}\"}} {count}\n"));
            let page = format!("mingle_loop_lag_max_microseconds {longest}\n");
            Delays::read(&(page + &buckets.collect::<String>())).unwrap()
        };
        let before = page(200_000, [5, 6, 7]);
        let millis = Duration::from_millis;
        assert_eq!(before.since(&Delays::default()), millis(200));
        assert_eq!(page(200_000, [9, 10, 11]).since(&before), millis(8));
        assert_eq!(page(200_000, [9, 11, 12]).since(&before), millis(32));
        assert_eq!(page(200_000, [9, 11, 13]).since(&before), millis(200));
        assert_eq!(page(300_000, [9, 11, 13]).since(&before), millis(300));
    }
}
