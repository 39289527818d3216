//! The steps of the demo that show an event, a value and a lock before and after a crash.

use std::fmt::Display;
use std::time::Instant;

use mingle_council::{Error, Lock};

use super::agents::{Agents, Live};
use super::progress::Progress;
use super::wait::{retry, since, wait_until};
use crate::api::{EventAnswer, EventRequest};
use crate::exit::Failure;

const KEY: &str = "web/colour";
const VALUE: &str = "blue";
const LOCK: &str = "backup";
const JOB: &str = "./backup.sh";
pub(super) const EVENT: &str = "deploy";

/// The agents that vote besides the one that is killed. The first holds the lock.
const VOTERS: [usize; 2] = [0, 1];

/// Lets the agent that will be killed found the council, write the value and send an event. Returns
/// the lock, which another agent holds.
pub(super) async fn before_crash(
    agents: &Agents,
    progress: &Progress,
    victim: usize,
) -> Result<Lock, Failure> {
    let (writer, holder) = (agents.get(victim), agents.get(VOTERS[0]));
    progress.step("the agents share an event, a value and a lock").await?;
    send_event(writer, progress).await?;

    progress.command(writer.name(), &format!("mingle kv put {KEY} {VALUE}")).await?;
    let start = Instant::now();
    writer.store.put(KEY, VALUE).await.map_err(failed("write the value"))?;
    let readers = wait_for_value(agents, progress).await?;
    let (name, after) = (writer.name(), since(start));
    progress
        .detail(&format!("{name} wrote {KEY} = {VALUE}, which all {readers} had after {after}"))?;

    let voters = [VOTERS[0], VOTERS[1], victim].map(|index| agents.get(index).name());
    progress.command(writer.name(), &format!("mingle council init {}", voters.join(" "))).await?;
    writer.agent.council.create(voters).await.map_err(failed("bootstrap the council"))?;
    wait_for_leader(agents, progress).await?;
    progress.command(holder.name(), &format!("mingle lock {LOCK} -- {JOB}")).await?;
    let lock = holder.agent.council.lock(LOCK).await.map_err(failed("get the lock"))?;
    let (voters, name) = (voters.join(", "), holder.name());
    progress.detail(&format!("the voters {voters} granted the lock {LOCK} to {name}"))?;
    Ok(lock)
}

/// Shows that the other agents still have the value and the lock, and still get events.
pub(super) async fn after_crash(
    agents: &Agents,
    progress: &Progress,
    lock: &Lock,
) -> Result<(), Failure> {
    let [holder, rival] = VOTERS.map(|index| agents.get(index));
    progress.step("the others carry on without it").await?;
    send_event(holder, progress).await?;
    progress.command(rival.name(), &format!("mingle kv get {KEY}")).await?;
    let readers = wait_for_value(agents, progress).await?;
    progress.detail(&format!("all {readers} still read {KEY} = {VALUE}"))?;

    wait_for_leader(agents, progress).await?;
    let (holder, name) = (holder.name(), rival.name());
    progress.command(name, &format!("mingle lock {LOCK} --no-wait -- {JOB}")).await?;
    match rival.agent.council.lock(LOCK).no_wait().await {
        Err(Error::Busy(_)) if lock.is_held() => progress.detail(&format!(
            "{holder} still holds the lock {LOCK}, and the remaining voters denied it to {name}"
        )),
        Ok(_) | Err(Error::Busy(_)) => Err(failed("keep the lock")("its lease has ended")),
        Err(error) => Err(failed("request the lock")(error)),
    }
}

async fn send_event(sender: &Live, progress: &Progress) -> Result<(), Failure> {
    progress.command(sender.name(), &format!("mingle event {EVENT}")).await?;
    let request = EventRequest { name: EVENT.to_owned(), ..EventRequest::default() };
    let (start, sent) = (Instant::now(), sender.agent.messages.send(request));
    let EventAnswer { reached, skipped, .. } =
        sent.await.map_err(|error| failed("send the event")(error.detail))?;
    let (name, reached, took) = (sender.name(), reached.len(), since(start));
    let skipped = String::from_iter(skipped.iter().map(|it| format!("; {it} was skipped as dead")));
    progress.detail(&format!(
        "{name} sent the event {EVENT}, which {reached} agents confirmed within {took}{skipped}"
    ))
}

/// Sends the event to one member until that member confirms it. An attempt can fail while the sender
/// looks for a relay.
pub(super) async fn deliver_event(sender: &Live, to: &str) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        let (name, nodes) = (EVENT.to_owned(), vec![to.to_owned()]);
        let sent = sender.agent.messages.send(EventRequest { name, nodes, ..Default::default() });
        let answer = sent.await.map_err(|error| failed("send the event")(error.detail))?;
        if answer.reached.iter().any(|name| name == to) {
            return Ok(());
        }
        retry(start, &format!("{to} confirms the event")).await?;
    }
}

/// Returns the number of agents, once each of them has the value.
async fn wait_for_value(agents: &Agents, progress: &Progress) -> Result<usize, Failure> {
    let has_value = |live: &Live| live.store.get(KEY).is_some_and(|entry| entry.value == VALUE);
    wait_until(agents, progress, "all agents have the value", |it| it.live().all(has_value))
        .await?;
    Ok(agents.live().count())
}

async fn wait_for_leader(agents: &Agents, progress: &Progress) -> Result<(), Failure> {
    let has_leader = |agents: &Agents| {
        let votes = |index| agents.get(index).agent.council.local().votes;
        VOTERS.into_iter().all(votes) && agents.live().any(|live| live.agent.council.local().leads)
    };
    wait_until(agents, progress, "the council has a leader", has_leader).await
}

pub(super) fn failed<E: Display>(action: &str) -> impl Fn(E) -> Failure {
    move |error| Failure::Failed(format!("the demo can't {action}: {error}"))
}
