//! Sends commands to the leader, and repeats them until one is decided.

use std::sync::Arc;
use std::time::Duration;

use mingle_leases::{Command, Holder, MAX_NAME, MAX_VALUE, Name, PERIOD, Reply, TTL};
use tokio::time::{Instant, sleep};

use super::locator::ROUND;
use crate::error::Error;
use crate::messages::{Order, Request, Response};
use crate::node::{HELLO, Node};
use crate::roster::{Roster, names};

/// The longest time for a decision while a majority answers.
pub(crate) const DECISION: Duration = Duration::from_secs(10);
/// The rounds without an answer from a majority after which a call fails. They take about 0.85 s.
const PATIENCE: u32 = 21;

/// Checks the limits of a command. Both the client and the leader do.
pub(crate) fn check(command: &Command) -> Result<(), Error> {
    let fits = match command {
        Command::Acquire(_, it) if !TTL.contains(&it.ttl) => return Err(Error::Ttl(it.ttl)),
        Command::Acquire(_, it) => {
            it.name.is_valid() && it.member.len() <= MAX_NAME && it.value.len() <= MAX_VALUE
        }
        Command::Read(name) | Command::Revoke(name, _) => name.is_valid(),
        Command::Inquire { period, .. } if !PERIOD.contains(period) => {
            return Err(Error::Period(*period));
        }
        Command::InquireIn { schedule, .. } | Command::BeginIn { schedule, .. }
            if schedule.zone.len() > MAX_NAME =>
        {
            false
        }
        Command::Inquire { name, .. }
        | Command::InquireIn { name, .. }
        | Command::Forget { name, .. } => Name::lock(name).is_valid(),
        _ => true,
    };
    if fits { Ok(()) } else { Err(Error::Length) }
}

/// Returns the reply to a command that a majority has stored.
pub(crate) async fn apply(node: &Arc<Node>, command: Command) -> Result<Reply, Error> {
    check(&command)?;
    Ok(decide(node, Order::Apply(command), reply).await?.1)
}

fn reply(response: Response) -> Option<Reply> {
    if let Response::Reply(reply) = response { Some(reply) } else { None }
}

pub(crate) async fn read(node: &Arc<Node>, name: &Name) -> Result<Option<Holder>, Error> {
    match apply(node, Command::Read(name.clone())).await? {
        Reply::Holder(holder) => Ok(holder),
        _ => Ok(None),
    }
}

/// Returns the roster, and a leader that has just proved that it has a majority.
pub(crate) async fn find_leader(node: &Arc<Node>) -> Result<(Roster, String), Error> {
    let (leader, _) = decide(node, Order::Apply(Command::Read(Name::lock("-"))), reply).await?;
    Ok((node.rosters.current()?, leader))
}

/// Repeats an order until a leader gives the response that `expected` accepts. Returns that leader too.
pub(crate) async fn decide<T>(
    node: &Arc<Node>,
    order: Order,
    expected: fn(Response) -> Option<T>,
) -> Result<(String, T), Error> {
    // An older leader could not even refuse it.
    if let dialect @ 2.. = order.dialect() {
        let rosters = node.rosters.all();
        let mut voters = Vec::from_iter(rosters.iter().flat_map(|it| names(&it.voters)));
        voters.retain(|name| node.lacks(name, dialect));
        if !voters.is_empty() {
            return Err(Error::outdated(dialect, voters));
        }
    }
    let retries = || async {
        loop {
            if let Some(decided) = attempt(node, order.clone(), DECISION, expected).await {
                return decided;
            }
        }
    };
    // A renewal that was sent just as an outage began is stuck on its stream. A copy takes a new one.
    let copy = async {
        sleep(2 * HELLO).await;
        Box::pin(retries()).await
    };
    tokio::select! {
        biased;
        decided = retries() => decided,
        decided = copy, if matches!(order, Order::Apply(Command::Renew(_))) => decided,
        error = give_up(node) => Err(error),
    }
}

/// Asks the leader to report a change. Returns `None` if the leader is unknown or has failed.
pub(crate) async fn poll(node: &Arc<Node>, order: Order) -> Option<Reply> {
    Some(attempt(node, order, HELLO * 3 / 2, reply).await?.ok()?.1)
}

/// Sends an order to the known leader. After a failure, it pauses until a retry makes sense.
async fn attempt<T>(
    node: &Arc<Node>,
    order: Order,
    within: Duration,
    expected: fn(Response) -> Option<T>,
) -> Option<Result<(String, T), Error>> {
    let mut leaders = node.locator.leader.subscribe();
    let leader = leaders.borrow_and_update().clone();
    let request = async {
        if let (Ok(roster), Some(leader)) = (node.rosters.current(), leader) {
            let response =
                node.request(&leader, Request::Leader(roster.council, order), within).await;
            if let Ok(Response::Failed(error)) = response {
                return Some(Err(error));
            } else if let Some(result) = response.ok().and_then(expected) {
                node.locator.note_majority(true);
                return Some(Ok((leader, result)));
            }
            node.locator.forget(&leader);
        }
        node.locator.search();
        sleep(ROUND).await;
        None
    };
    tokio::select! {
        biased;
        decided = request => decided,
        _ = leaders.changed() => None,
    }
}

/// Returns when a call should fail. An election takes time, but a majority answers meanwhile.
async fn give_up(node: &Node) -> Error {
    // Counting rounds instead of time keeps a pause of this process from looking like a partition.
    let (mut since, mut rounds) = (Instant::now(), 0);
    for _ in 0..DECISION.as_millis() / ROUND.as_millis() {
        if *node.stopped.borrow() {
            return Error::Closed;
        }
        sleep(ROUND).await;
        node.locator.search();
        let reached = node.rosters.current().and_then(|roster| {
            let missing = node.locator.silent_since(&roster, since);
            let is_majority = 2 * missing.len() < roster.voters.len();
            if is_majority { Ok(()) } else { Err(Error::NoMajority { missing }) }
        });
        match reached {
            Ok(()) => (since, rounds) = (Instant::now(), 0),
            Err(error) if rounds + 1 == PATIENCE => {
                node.locator.note_majority(!matches!(error, Error::NoMajority { .. }));
                return error;
            }
            Err(_) => rounds += 1,
        }
    }
    Error::TimedOut
}
