//! The steps of the demo.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mingle::monitoring::Connections;
use mingle::{Change, State};
use mingle_council::Lock;

use super::agents::{Agents, Observation};
use super::progress::Progress;
use super::wait::{POLL_INTERVAL, between, since, wait_for, wait_until};
use super::{shared, web};
use crate::exit::Failure;

/// The command for an agent like those of the demo, on a machine of its own.
const AGENT: &str = "mingle agent --bind 0.0.0.0 --state data --dns 8600";

fn joining_agent(agents: &Agents) -> String {
    format!("{AGENT} --join {}", agents.list[0].name)
}

/// Starts all agents, and waits until they see each other.
pub(super) async fn start(agents: &mut Agents, progress: &Progress) -> Result<(), Failure> {
    let count = agents.list.len();
    progress.step(&format!("{count} agents start on loopback, each on its own port")).await?;
    progress.detail("each prompt shows what you would type on that agent's machine")?;
    progress.command(&agents.list[0].name, AGENT).await?;
    progress.command(&agents.list[1].name, &joining_agent(agents)).await?;
    let start = Instant::now();
    for index in 0..count {
        agents.start(index).await?;
        progress.update_views(agents);
    }
    wait_until(agents, progress, "all agents see each other", |agents| {
        agents.live().all(|live| live.cluster.members().len() == count)
    })
    .await?;
    progress.detail(&format!("all {count} agents saw each other after {}", since(start)))
}

/// Kills and restarts an agent, cuts and restores a link, and lets another agent leave. Returns the
/// lock that has outlived all that. `formed` is the time at which all agents saw each other.
pub(super) async fn run(
    agents: &mut Agents,
    progress: &Progress,
    formed: Instant,
) -> Result<Lock, Failure> {
    let count = agents.list.len();
    let lock = shared::before_crash(agents, progress, count - 2).await?;
    // In a cluster that has run for a moment, each agent has tried the ports that it watches.
    tokio::time::sleep(WARM_UP.saturating_sub(formed.elapsed())).await;
    kill(agents, progress, count - 2).await?;
    shared::after_crash(agents, progress, &lock).await?;
    restart(agents, progress, count - 2).await?;
    cut_link(agents, progress).await?;
    leave(agents, progress, count - 1).await?;
    Ok(lock)
}

const WARM_UP: Duration = Duration::from_secs(3);

async fn kill(agents: &mut Agents, progress: &Progress, index: usize) -> Result<(), Failure> {
    let name = agents.list[index].name.clone();
    progress.step(&format!("{name} is killed: its sockets close without a graceful leave")).await?;
    progress.pause().await;
    discard_observations(agents);
    let start = Instant::now();
    agents.kill(index).await;
    let seen = observe(agents, progress, &name, State::Dead).await?;
    progress.command(&agents.list[0].name, &format!("mingle why {name}")).await?;
    for (change, state) in [(Change::Suspected, State::Suspect), (Change::Failed, State::Dead)] {
        if let Some(Observation { by, at, reason, .. }) =
            seen.iter().find(|seen| seen.change == change)
        {
            let (after, state) = (between(start, *at), state.as_str());
            progress.detail(&format!("after {after}, {by} saw {name} as {state}: {reason}"))?;
        }
    }
    progress.detail(&first_and_last(start, &seen, Change::Failed, "saw it as dead"))
}

async fn restart(agents: &mut Agents, progress: &Progress, index: usize) -> Result<(), Failure> {
    let name = agents.list[index].name.clone();
    progress.step(&format!("{name} restarts under the same name, on another port")).await?;
    progress.command(&name, &joining_agent(agents)).await?;
    discard_observations(agents);
    let start = Instant::now();
    let address = agents.start(index).await?;
    let seen = observe(agents, progress, &name, State::Alive).await?;
    let what = format!("saw it at {address}");
    progress.detail(&first_and_last(start, &seen, Change::Joined, &what))
}

/// Cuts the link between the first and the last agent, and then uses it. An idle link is only tested
/// by its next probe, which can be minutes away in a large cluster.
async fn cut_link(agents: &mut Agents, progress: &Progress) -> Result<(), Failure> {
    let (sender, receiver) = (agents.get(0), agents.get(agents.list.len() - 1));
    let (one, other) = (sender.name(), receiver.name());
    progress.step(&format!("a firewall drops all traffic between {one} and {other}")).await?;
    progress.command(one, &format!("mingle event {} --node {other}", shared::EVENT)).await?;
    let (first, second) = (sender.cluster.local_addr(), receiver.cluster.local_addr());
    let broken = || {
        let mut links = sender.cluster.broken_links();
        links.extend(receiver.cluster.broken_links());
        links.retain(|link| [one, other].contains(&&*link.member));
        links
    };
    let cut_at = Instant::now();
    agents.cuts.cut(first, second);
    shared::deliver_event(sender, other).await?;
    progress.detail(&format!("{other} still confirmed the event after {}", since(cut_at)))?;
    let relay = wait_for(agents, progress, "the link is reported as relayed", |_| {
        broken().into_iter().find_map(|link| match link.connections {
            Connections::Relayed(relay) => Some(relay),
            _ => None,
        })
    })
    .await?;
    let after = since(cut_at);
    progress.command(one, "mingle info").await?;
    progress.detail(&format!(
        "after {after}, the link was reported as broken, and {relay} relayed its traffic"
    ))?;

    let start = Instant::now();
    agents.cuts.heal(first, second);
    wait_until(agents, progress, "the link is reported as restored", |_| broken().is_empty())
        .await?;
    let after = since(start);
    let seen = std::iter::from_fn(|| agents.observations.try_recv().ok());
    let suspicions = seen.filter(|seen| seen.at >= cut_at && seen.change == Change::Suspected);
    let suspected = match suspicions.count() {
        0 => "no agent was suspected".to_owned(),
        count => format!("suspicions in the meantime: {count}"),
    };
    progress.detail(&format!(
        "{after} after the firewall was fixed, the direct link was back in use; {suspected}"
    ))
}

async fn leave(agents: &mut Agents, progress: &Progress, index: usize) -> Result<(), Failure> {
    let name = agents.list[index].name.clone();
    progress.step(&format!("{name} leaves the cluster")).await?;
    progress.command(&name, "mingle leave").await?;
    discard_observations(agents);
    let Some(live) = &agents.list[index].live else { return Ok(()) };
    let start = Instant::now();
    let receipt = live.cluster.leave().await;
    let took = since(start);
    match receipt {
        Ok(receipt) => {
            let names = receipt.confirmed.join(", ");
            progress.detail(&format!("{names} confirmed it within {took}"))?;
        }
        Err(error) => progress.detail(&format!("{error} ({took})"))?,
    }
    agents.kill(index).await;
    let seen = observe(agents, progress, &name, State::Left).await?;
    progress.detail(&first_and_last(start, &seen, Change::Left, "saw it as left"))
}

/// Reports the traffic and the CPU time of the demo, and how many agents detected the failure.
pub(super) async fn summarize(agents: &Agents, progress: &Progress) -> Result<(), Failure> {
    progress.step("summary").await?;
    let stats = agents.stats().await;
    let sum = |name| stats.iter().filter_map(|stats| stats.get(name)).sum::<u64>();
    let elapsed = progress.elapsed().as_secs_f64();
    let count = agents.list.len();
    let (packets, bytes) =
        (sum("datagrams_out"), sum("datagram_bytes_out") + sum("stream_bytes_out"));
    #[expect(clippy::cast_precision_loss, reason = "counts of a minute, shown with few digits")]
    let rate = bytes as f64 / elapsed / count as f64;
    progress.detail(&format!(
        "the agents sent {packets} packets and {bytes} bytes in {elapsed:.0} s: {rate:.0} bytes \
         per second each"
    ))?;
    if let Some(cpu) = cpu_time() {
        let share = cpu.as_secs_f64() / elapsed * 100.0;
        progress.detail(&format!(
            "all {count} agents and this display used {share:.1} % of one core"
        ))?;
    }
    let (detected, refuted) = (sum("deaths_declared"), sum("refutations"));
    progress.detail(&format!(
        "{detected} of them detected the failure themselves; {refuted} false accusations"
    ))
}

/// Shows how to query the agents, which keep running.
pub(super) async fn list_commands(agents: &Agents, progress: &Progress) -> Result<(), Failure> {
    progress
        .step("the agents keep running until Ctrl-C; to query them, use these commands")
        .await?;
    for live in agents.live() {
        let (name, http) = (live.cluster.name(), &live.http);
        progress
            .detail(&format!("{name}: mingle members --http {http}, or open http://{http}/"))?;
    }
    let dns = agents.get(0).dns;
    progress.detail(&format!("DNS: dig @{} -p {} {} SRV", dns.ip(), dns.port(), web::NAME))
}

/// Shows how to set up a real cluster.
pub(super) async fn suggest_next(progress: &Progress) -> Result<(), Failure> {
    progress.step("next: set up a secured cluster on your own machines").await?;
    progress.command("first", "mingle init").await?;
    progress.detail("sets up the first machine, and prints an invitation")?;
    progress.command("other", "mingle init INVITATION").await?;
    progress.detail("sets up each further machine; see docs/start/quick-start.md")
}

#[cfg(unix)]
fn cpu_time() -> Option<Duration> {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let (seconds, nanos) = (u64::try_from(time.tv_sec).ok()?, u32::try_from(time.tv_nsec).ok()?);
    Some(Duration::new(seconds, nanos))
}

#[cfg(not(unix))]
fn cpu_time() -> Option<Duration> {
    None
}

/// Discards the observations of earlier steps.
fn discard_observations(agents: &mut Agents) {
    while agents.observations.try_recv().is_ok() {}
}

/// Waits until all other agents see the member in this state. Returns their observations.
async fn observe(
    agents: &mut Agents,
    progress: &Progress,
    name: &str,
    state: State,
) -> Result<Vec<Observation>, Failure> {
    let what = format!("all agents see {name} as {}", state.as_str());
    wait_until(agents, progress, &what, |agents| agents.all_see(name, state)).await?;
    // An agent updates its view shortly before it sends the event.
    tokio::time::sleep(POLL_INTERVAL).await;
    let seen = std::iter::from_fn(|| agents.observations.try_recv().ok());
    Ok(seen.filter(|seen| &*seen.member == name && &*seen.by != name).collect())
}

/// Describes when the first and the last agent saw a change.
fn first_and_last(start: Instant, seen: &[Observation], change: Change, what: &str) -> String {
    let mut times: BTreeMap<Arc<str>, Instant> = BTreeMap::new();
    for seen in seen.iter().filter(|seen| seen.change == change) {
        times.entry(Arc::clone(&seen.by)).or_insert(seen.at);
    }
    match (times.values().min(), times.values().max()) {
        (Some(first), Some(last)) => {
            let (first, last) = (between(start, *first), between(start, *last));
            format!("the first agent {what} after {first}, all {} after {last}", times.len())
        }
        _ => format!("all agents {what}"),
    }
}
