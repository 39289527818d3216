//! Decides when a suspect is dead. Nothing here can see the node, which collects the facts and sends
//! the packets.

mod load;
mod received;
#[cfg(test)]
mod tests;
mod wait;

use std::time::Duration;

use crate::suspicion::Suspicion;
use crate::{Config, Instant, Verdicts};

pub(crate) use load::{Delays, LateRefutations, Load};
pub(crate) use received::{Source, Standing, Trust, trust};
pub use wait::{Wait, WaitReason};

/// The facts about one suspect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case<'a> {
    pub(crate) suspicion: &'a Suspicion,
    pub(crate) host: Host,
    /// `true` if the host has treated the connection of the last check in the same way.
    pub(crate) is_host_confirmed: bool,
    /// `true` if this node is the only accuser, and has not repeated its accusation.
    pub(crate) is_own_word: bool,
}

/// What the suspect's host does with this node's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    /// It accepts them, or this node does not know.
    Unknown,
    /// It refuses them, another observer agrees, and nothing suggests a firewall.
    Refuses,
    /// It does not react.
    Silent {
        /// `true` if it used to react, and all observers agree.
        is_agreed: bool,
    },
}

/// The conditions of this node, which are the same for all suspects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions {
    pub(crate) load: Load,
    pub(crate) is_starved: bool,
    /// `true` if its health score is above 0, so that its packets may get lost.
    pub(crate) is_unwell: bool,
    pub(crate) is_resting: bool,
    pub(crate) suspects: usize,
    pub(crate) live: usize,
}

/// What the node must do about a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    WaitUntil(Instant),
    /// Ping it, and connect to its host again. No node declares a member dead that responds to it.
    Check,
    /// Forget that check, because the deadline has moved.
    Reopen,
    /// Forget what the host did, because the check has not confirmed it.
    DoubtHost,
    /// Give it the shortest suspicion once more, because a resting node leaves verdicts to others.
    Extend,
    /// The same, and repeat the accusation, which the suspect may never have received.
    RepeatAccusation,
    Declare(WaitReason),
}

/// Returns whether so many members fail together that the network is the likely cause.
pub(crate) const fn is_outage(down: usize, of: usize) -> bool {
    down >= 2 && down * 10 > of
}

/// Returns the length of a suspicion of a dead machine, or `None` if it is the usual one.
pub(crate) fn silence_tolerance(config: &Config) -> Option<Duration> {
    let default = config.pause_tolerance.is_none().then_some(config.probe_interval * 5 / 2);
    let tolerance = config.silence_tolerance.or(default);
    tolerance.filter(|tolerance| !tolerance.is_zero() && config.has_observers())
}

/// Returns the deadline of a suspect, and its reason.
pub(crate) fn wait(
    case: &Case<'_>,
    conditions: &Conditions,
    config: &Config,
    now: Instant,
) -> Wait {
    let usual = wait_for_process(case.suspicion, conditions.load);
    let (until, reason) = wait_for_host(case, conditions, config, usual.0).unwrap_or(usual);
    let reason = if conditions.is_resting { WaitReason::Resting } else { reason };
    Wait { remaining: until.since(now), at_most: case.suspicion.latest().since(now), reason }
}

/// A process that may be running gets Lifeguard's time. Under load, many nodes accuse a member that is
/// only slow, so the confirmations do not count until the load has passed. The shortest
/// suspicion follows, because each node misses some signs of load, and the first verdict spreads to all.
fn wait_for_process(suspicion: &Suspicion, load: Load) -> (Instant, WaitReason) {
    let reason =
        if suspicion.is_confirmed() { WaitReason::Refutation } else { WaitReason::Confirmations };
    let stretches = [(load.of_others, WaitReason::SlowMembers), (load.own, WaitReason::OwnLoad)];
    stretches.into_iter().fold((suspicion.deadline(), reason), |longest, (until, reason)| {
        let until = until.map(|until| suspicion.latest().min(until + suspicion.shortest()));
        until.filter(|&until| until > longest.0).map_or(longest, |until| (until, reason))
    })
}

/// Returns an earlier deadline than `usual` if the host shows that no process is just slow. Its kernel
/// would accept connections for that process.
fn wait_for_host(
    case: &Case<'_>,
    conditions: &Conditions,
    config: &Config,
    usual: Instant,
) -> Option<(Instant, WaitReason)> {
    let suspicion = case.suspicion;
    let is_agreed = match case.host {
        Host::Unknown => return None,
        Host::Refuses => return Some((suspicion.after(config.restart_grace), WaitReason::Restart)),
        Host::Silent { is_agreed } => is_agreed,
    };
    let is_alone = !is_outage(conditions.suspects, conditions.live);
    match silence_tolerance(config).filter(|_| is_agreed && is_alone && !conditions.is_starved) {
        // The first connection, the reports of the observers and the check take one timeout each.
        Some(tolerance) => {
            let length = tolerance.max(config.probe_timeout.saturating_mul(3));
            Some((suspicion.after(length), WaitReason::SilentHost))
        }
        None => Some((suspicion.deadline(), WaitReason::Outage)).filter(|it| it.0 < usual),
    }
}

/// Returns the next step for a suspect.
pub(crate) fn decide(
    case: &Case<'_>,
    conditions: &Conditions,
    config: &Config,
    now: Instant,
) -> Step {
    let (suspicion, timeout) = (case.suspicion, config.probe_timeout);
    let usual = wait_for_process(suspicion, conditions.load);
    let of_host = wait_for_host(case, conditions, config, usual.0);
    let (until, reason) = of_host.unwrap_or(usual);
    let when = |at: Instant, step| if now < at { Step::WaitUntil(at) } else { step };
    if config.rules.verdicts == Verdicts::AtDeadline {
        return when(until, Step::Declare(reason));
    }
    let Some((asked, _)) = suspicion.asked else {
        let before = until.since(suspicion.started).saturating_sub(timeout);
        return when(suspicion.started + before, Step::Check);
    };
    let end = asked + timeout;
    if end < until {
        return Step::Reopen;
    }
    let is_doubted = of_host.is_some() && !case.is_host_confirmed;
    let (due, reason) = if is_doubted { (end.max(usual.0), usual.1) } else { (end, reason) };
    let is_proven = matches!(reason, WaitReason::Restart | WaitReason::SilentHost);
    if conditions.is_resting {
        when(end, Step::Extend)
    } else if is_doubted && end + timeout + timeout <= due {
        // The connection times out just after the ping. Another check must fit before the deadline.
        when(end + timeout, Step::DoubtHost)
    } else if case.is_own_word && conditions.is_unwell && !is_proven {
        when(due, Step::RepeatAccusation)
    } else {
        when(due, Step::Declare(reason))
    }
}
