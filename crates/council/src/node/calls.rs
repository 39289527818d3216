//! Sends commands to the leader, and repeats them until one is decided.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::sleep;
use mingle_leases::{Command, Holder, MAX_NAME, MAX_VALUE, Name, PERIOD, Reply, TTL};
use tokio::time::Instant;

use super::locator::ROUND;
use crate::error::Error;
use crate::messages::{Order, Request, Response};
use crate::node::{HELLO, Node};
use crate::roster::{Roster, names};

/// The longest time for a decision while a majority answers. Distance can double it.
pub(crate) const DECISION: Duration = Duration::from_secs(10);
/// The time without an answer from a majority after which a call fails on a LAN.
const PATIENCE: Duration = Duration::from_millis(840);
/// The same if a silent voter has a relay, which may have failed and is then replaced.
const NEW_RELAY: Duration = Duration::from_secs(5);

/// Checks the limits of a command. Both the client and the leader do.
pub(crate) fn check(command: &Command) -> Result<(), Error> {
    let fits = match command {
        Command::Acquire(_, it) if !TTL.contains(&it.ttl) => return Err(Error::Ttl(it.ttl)),
        Command::Acquire(_, it) => {
            it.name.is_valid() && it.member.len() <= MAX_NAME && it.value.len() <= MAX_VALUE
        }
        Command::Read(name) | Command::Revoke(name, _) => name.is_valid(),
        Command::RevokeAll(selection) => selection.is_valid(),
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
    let renewed = if let Command::Renew(ticket) = command { Some(ticket) } else { None };
    tokio::select! {
        biased;
        decided = decide(node, Order::Apply(command), reply) => Ok(decided?.1),
        Some(reply) = async { node.packets.renew(node, renewed?).await } => Ok(reply),
    }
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
    let order = &order;
    let retries = |connection| async move {
        loop {
            if let Some(decided) =
                attempt(node, connection, order.clone(), DECISION, expected).await
            {
                return decided;
            }
        }
    };
    // After an outage or repeated losses, a renewal is stuck on its stream. Its copies take other ones.
    let copy = |number: u8| async move {
        let leader = node.locator.leader.borrow().clone();
        // At a distance, a lease has no time to wait for a loss and then to open a connection.
        let pause = if node.cluster.round_trip(leader).is_zero() { 2 * HELLO } else { HELLO };
        sleep(pause * number.into()).await;
        Box::pin(retries(number)).await
    };
    let is_renewal = matches!(order, Order::Apply(Command::Renew(_)));
    tokio::select! {
        biased;
        decided = retries(0) => decided,
        decided = copy(1), if is_renewal => decided,
        decided = copy(2), if is_renewal => decided,
        error = give_up(node) => Err(error),
    }
}

/// Asks the leader to report a change. Returns `None` if the leader is unknown or has failed.
pub(crate) async fn poll(node: &Arc<Node>, order: Order) -> Option<Reply> {
    Some(attempt(node, 0, order, HELLO * 3 / 2, reply).await?.ok()?.1)
}

/// Sends an order to the known leader. After a failure, it pauses until a retry makes sense.
async fn attempt<T>(
    node: &Arc<Node>,
    connection: u8,
    order: Order,
    within: Duration,
    expected: fn(Response) -> Option<T>,
) -> Option<Result<(String, T), Error>> {
    let mut leaders = node.locator.leader.subscribe();
    let leader = leaders.borrow_and_update().clone();
    let request = async {
        if let (Ok(roster), Some(leader)) = (node.rosters.current(), leader) {
            let response = node
                .request_on(connection, &leader, Request::Leader(roster.council, order), within)
                .await;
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
    match watch_quorum(node).await {
        Error::NoCouncil => {}
        error => return error,
    }
    // The roster may still be on its way to a distant member that has just joined.
    node.catch_up(Duration::ZERO).await;
    if node.rosters.all().is_empty() { Error::NoCouncil } else { watch_quorum(node).await }
}

async fn watch_quorum(node: &Node) -> Error {
    // Counting rounds instead of time keeps a pause of this process from looking like a partition.
    let (mut since, mut silence) = (Instant::now(), Duration::ZERO);
    let (mut waited, mut version) = (Duration::ZERO, None);
    while waited < DECISION || waited < DECISION + node.voter_allowance().min(DECISION) {
        if *node.stopped.borrow() {
            return Error::Closed;
        }
        sleep(ROUND).await;
        node.locator.search();
        silence += ROUND;
        waited += ROUND;
        let roster = match node.rosters.current() {
            Ok(roster) => roster,
            Err(_) if silence < PATIENCE => continue,
            Err(error) => {
                node.locator.note_majority(true);
                return error;
            }
        };
        let missing = node.locator.silent_since(&roster, since);
        // A new voter has not been asked yet.
        let has_changed = version.replace(roster.version).is_some_and(|old| old != roster.version);
        if has_changed || 2 * missing.len() < roster.voters.len() {
            (since, silence) = (Instant::now(), Duration::ZERO);
        } else if silence >= PATIENCE && !(silence < NEW_RELAY && node.is_any_relayed(&missing)) {
            let (unable, silent): (Vec<_>, Vec<_>) =
                missing.iter().partition(|name| node.locator.is_unable(name));
            let is_late = silence >= PATIENCE + node.cluster.allowance(silent);
            if is_late || 2 * unable.len() >= roster.voters.len() {
                node.locator.note_majority(false);
                // A distant voter may not have had the time to respond.
                let missing = if is_late { missing } else { unable.into_iter().cloned().collect() };
                return Error::NoMajority { missing };
            }
        }
    }
    Error::TimedOut
}
