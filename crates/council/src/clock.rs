//! The time of day for jobs, which no single clock decides.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mingle::host::runtime::JoinSet;
use mingle::{Target, host};
use tokio::time::Instant;

use crate::error::Error;
use crate::messages::{Request, Response};
use crate::node::{HELLO, Node};

/// The greatest difference at which two clocks confirm each other. A caller may be early by more than that.
const AGREEMENT: Duration = Duration::from_secs(60);
/// The most other members that are asked if the voters do not agree.
const WITNESSES: usize = 3;

/// Returns the time of day on this machine.
pub(crate) fn local() -> Duration {
    host::wall_clock().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// The time of a member's clock at the beginning of a poll, and its name.
type Reading = (Duration, String);

/// Returns the median of the voters' clocks, or `None` if too few answer.
pub(crate) async fn agreed(node: &Arc<Node>, voters: &[String]) -> Result<Option<Duration>, Error> {
    let (began, majority) = (Instant::now(), voters.len() / 2 + 1);
    let (old, able): (Vec<_>, Vec<_>) =
        voters.iter().cloned().partition(|name| node.lacks(name, 3));
    let (mut asking, mut readings) = (ask(node, able, began), Vec::new());
    while let Some(reading) = asking.join_next().await {
        readings.extend(reading.ok().flatten());
        // A voter that is down must not delay each job.
        if let Some(time) = median(&mut readings, majority, HELLO) {
            return Ok(Some(time + began.elapsed()));
        }
    }
    if readings.len() + old.len() < majority {
        return Ok(None);
    }
    if readings.len() == 1 || verdict(&mut readings).is_none() {
        let others = node.cluster.select(&Target::all().except(voters));
        let names = others.iter().map(|member| member.name().to_owned());
        let witnesses = names.filter(|name| !node.lacks(name, 3)).take(WITNESSES).collect();
        readings.extend(ask(node, witnesses, began).join_all().await.into_iter().flatten());
    }
    match (verdict(&mut readings), &readings[..]) {
        (Some(time), _) => Ok(Some(time + began.elapsed())),
        (None, [(first, behind), .., (last, ahead)]) => Err(Error::ClocksDisagree {
            behind: behind.clone(),
            ahead: ahead.clone(),
            by: Duration::from_secs(last.abs_diff(*first).as_secs()),
        }),
        (None, _) => Ok(None),
    }
}

fn ask(node: &Arc<Node>, names: Vec<String>, began: Instant) -> JoinSet<Option<Reading>> {
    let read = |name: String| {
        let node = Arc::clone(node);
        async move {
            let Ok(Response::Time(time)) = node.request(&name, Request::Clock, 2 * HELLO).await
            else {
                return None;
            };
            Some((time.saturating_sub(began.elapsed()).min(Duration::MAX / 2), name))
        }
    };
    names.into_iter().map(read).collect()
}

/// Returns the time on which most of the clocks agree.
fn verdict(readings: &mut [Reading]) -> Option<Duration> {
    median(readings, readings.len() / 2 + 1, AGREEMENT)
}

/// Sorts the readings, and returns their median if at least `needed` of them are close to it.
fn median(readings: &mut [Reading], needed: usize, within: Duration) -> Option<Duration> {
    readings.sort();
    let (middle, _) = *readings.get(readings.len() / 2)?;
    let close = readings.iter().filter(|(time, _)| time.abs_diff(middle) <= within);
    (close.count() >= needed).then_some(middle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minority_of_clocks_never_decides() {
        for (seconds, expected) in [
            (&[0, 9000, 9001][..], Some(9000)),
            (&[99_000, 9000, 9001], Some(9001)),
            (&[9000, 9030], Some(9030)),
            (&[0, 9000], None),
            (&[0, 0, 9000, 9000], None),
            (&[0, 9000, 99_000], None),
        ] {
            let mut readings: Vec<_> =
                seconds.iter().map(|&time| (Duration::from_secs(time), String::new())).collect();
            assert_eq!(verdict(&mut readings), expected.map(Duration::from_secs), "{seconds:?}");
        }
    }
}
