//! Hints for an operator who wants to know why a member is in its state. Each says what happened,
//! why, and what to check next.

use std::io;
use std::time::Duration;

use mingle::events::Attempt;
use mingle::{
    Cause, Change, Conflict, Event, EventKind, Evidence, JoinError, LinkKind, MemberChange,
    ProbeReport, State, StreamPing, Why,
};

/// If this agent's timers were this late, it may have missed the answers of a healthy member.
const SLOW: Duration = Duration::from_millis(250);
/// The number of recorded suspicions that is no longer chance.
const OFTEN: usize = 3;
/// The time after which an event no longer says anything about the present.
const RECENT: Duration = Duration::from_secs(300);

/// The hint for an agent that rests.
pub(crate) const OWN_REST: &str = "This agent kept failing while the others were healthy. Check its network for lost packets in both \
     directions. To rejoin immediately, run \"mingle join\" with the address of any member.";

const STARVED: &str = "This agent lacks CPU time, so it responds late and misses the responses of healthy members. \
     Check the load of its machine, its CPU limit and swapping.";

/// The other members of the cluster.
pub(crate) struct Others<'a> {
    /// The name of this agent.
    pub local: &'a str,
    /// The number of live members, without this agent and the member in question.
    pub(crate) witnesses: usize,
    /// The live member that has the address of the member in question.
    pub(crate) successor: Option<&'a str>,
    /// `true` while this agent keeps waiting for a CPU, which explains the responses that it misses.
    pub(crate) is_starved: bool,
    /// Returns `true` for a member that runs mingle, where `mingle why` works.
    pub(crate) runs_mingle: &'a dyn Fn(&str) -> bool,
}

impl Others<'_> {
    /// Returns a hint to look for the reason on another member.
    fn refer_to(&self, by: &str, did: &str) -> String {
        if (self.runs_mingle)(by) {
            format!("{by:?} {did}. To find out why, run \"mingle why\" on that agent.")
        } else {
            format!("{by:?} {did}. To find out why, read its log: it does not run mingle.")
        }
    }
}

/// Returns the hints that follow from the evidence, the most important first.
pub(crate) fn of(why: &Why, others: &Others<'_>) -> Vec<String> {
    if let Some(hint) = about_replacement(why, others) {
        return vec![hint];
    }
    let mut hints = Vec::new();
    about_the_name(why, others.local, &mut hints);
    if why.member.as_ref().is_some_and(|member| member.has_withdrawn()) {
        hints.push(
            "The member kept failing and recovering, so flap damping keeps it out of the cluster. \
             If its process is still running, it rejoins once its network is stable. To check, \
             run \"mingle why\" on that agent."
                .to_owned(),
        );
        return hints;
    }
    let suspected = lasting(why, Change::Suspected);
    let failed = lasting(why, Change::Failed);
    if why.member.as_ref().is_some_and(|member| member.port_closed) {
        hints.push(
            "The member's machine refuses connections to the port, so its process has exited, or \
             a firewall rejects them. If the process has exited, look for the reason in its log, \
             and start it again. If it runs, check the firewalls between the machines."
                .to_owned(),
        );
        about_habits(why, &mut hints);
        return hints;
    }
    if others.is_starved {
        hints.push(STARVED.to_owned());
        hints.extend(
            why.member
                .as_ref()
                .and_then(|it| it.degraded())
                .map(|it| about_link(it.kind).to_owned()),
        );
        return hints;
    }
    about_this_agent(why, [suspected, failed], &mut hints);
    if let Some(link) = why.member.as_ref().and_then(|member| member.degraded()) {
        hints.push(about_link(link.kind).to_owned());
    }
    if let Some(change) = suspected {
        about_accusation(&change.evidence, others, &mut hints);
        let is_heard = why.member.as_ref().is_some_and(|member| member.rtt().is_some());
        let is_probed = matches!(change.evidence.cause, Cause::ProbeFailed(_));
        if is_probed && change.evidence.last_ack.is_none() && !is_heard {
            hints.push(
                "The member has never responded to a ping from this agent. Check that firewalls \
                 let UDP through between the two machines, in both directions. With a transport \
                 other than udp, look for failed connections in the logs of both."
                    .to_owned(),
            );
        }
    }
    if let Some(change) = failed {
        about_verdict(change, others, &mut hints);
    }
    about_attempts(why, suspected, &mut hints);
    about_habits(why, &mut hints);
    hints
}

const fn change(event: &Event) -> Option<&MemberChange> {
    match &event.kind {
        EventKind::Member(change) => Some(change),
        _ => None,
    }
}

const fn lateness(event: &Event) -> Option<Duration> {
    match event.kind {
        EventKind::Late { by } => Some(by),
        _ => None,
    }
}

/// Returns the last change of this kind, unless another episode has begun since.
fn lasting(why: &Why, wanted: Change) -> Option<&MemberChange> {
    let ends = [wanted, Change::Joined, Change::Recovered, Change::Left];
    let last = why.events.iter().filter_map(change).rfind(|of| ends.contains(&of.change));
    last.filter(|of| of.change == wanted)
}

fn recent(why: &Why) -> impl Iterator<Item = &Event> {
    why.events.iter().filter(|event| why.now.duration_since(event.at).unwrap_or_default() < RECENT)
}

fn about_the_name(why: &Why, local: &str, hints: &mut Vec<String>) {
    // The conflict is over if the first node has stopped.
    let lasts = |conflict: &Conflict| {
        let member = why.member.as_ref().filter(|member| member.state.is_live());
        member.is_some_and(|member| member.address() == conflict.held || member.name() == local)
    };
    if recent(why).any(|event| matches!(&event.kind, EventKind::Conflict(it) if lasts(it))) {
        hints.push("Two nodes use this name. Restart one of them with another name.".to_owned());
    }
    if why.member.as_ref().is_some_and(|member| member.state == State::Left) {
        let before = lasting(why, Change::Left).and_then(|change| change.evidence.before);
        hints.push(if before == Some(State::Dead) {
            "The member was dead or resting, and then it left or an operator marked it as left. Other \
             members no longer try to reach it. To bring it back, start it again."
                .to_owned()
        } else {
            "The member left the cluster gracefully, so nothing is wrong. To bring it back, start \
             it again."
                .to_owned()
        });
    }
}

/// Adds a hint if this agent was slow itself when it suspected the member.
fn about_this_agent(why: &Why, verdicts: [Option<&MemberChange>; 2], hints: &mut Vec<String>) {
    let lags = verdicts.into_iter().flatten().map(|change| change.evidence.lag);
    let worst = lags.chain(why.local_events.iter().filter_map(lateness)).max().unwrap_or_default();
    if worst >= SLOW && verdicts.iter().any(Option::is_some) {
        hints.push(format!(
            "This agent's own timers were up to {worst:.1?} late, so it may have missed the \
             responses of a healthy member. Check the CPU load and memory of its machine, and \
             whether the machine was paused."
        ));
    }
}

/// Returns the hint for a degraded link: the part of the network that loses packets.
const fn about_link(kind: LinkKind) -> &'static str {
    match kind {
        LinkKind::StreamsOnly => {
            "The member responds over TCP, but UDP packets get lost. Check that firewalls allow \
             UDP in both directions, and check the MTU."
        }
        LinkKind::HelpersOnly => {
            "UDP packets get lost between this agent and the member, but not between the member \
             and others. Check the network between these two machines in both directions: \
             firewalls, routes, MTU."
        }
    }
}

fn about_accusation(evidence: &Evidence, others: &Others<'_>, hints: &mut Vec<String>) {
    match &evidence.cause {
        Cause::ProbeFailed(report) => about_probe(report, others.witnesses, hints),
        Cause::Accused { by } if **by != *others.local => {
            hints.push(others.refer_to(by, "suspected the member first"));
        }
        Cause::HeardDown { .. } => hints.push(
            "This agent learned of this only from another member's view. To find out why, run \
             \"mingle why\" on other agents."
                .to_owned(),
        ),
        Cause::Accused { .. }
        | Cause::Announced
        | Cause::SuspicionExpired { .. }
        | Cause::Declared { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => {}
    }
}

fn about_probe(report: &ProbeReport, witnesses: usize, hints: &mut Vec<String>) {
    let ProbeReport { helpers, nacks_expected, nacks, health, .. } = *report;
    if health > 0 {
        hints.push(format!(
            "This agent was not healthy itself when it probed the member (health score {health}; \
             0 is healthy), so the problem may be here. Check its CPU load and its network."
        ));
    }
    hints.extend(
        match report.stream {
            StreamPing::Failed => Some(
                "This agent could not connect to the member. Check that its process runs, that no \
                 firewall blocks its port, and that the timeline shows no failed handshake.",
            ),
            StreamPing::Silent => Some(
                "The member did not respond on a connection either. Check whether its host is \
                 down or unreachable, or whether its process hangs.",
            ),
            // An answer on the stream ends the probe, so it cannot be part of a failed one.
            StreamPing::NotTried | StreamPing::Answered => None,
        }
        .map(str::to_owned),
    );
    if helpers == 0 && witnesses > 0 {
        hints.push(
            "Only this agent tried to reach the member. To compare, run \"mingle why\" on another \
             agent."
                .to_owned(),
        );
    } else if nacks_expected > 0 && nacks == nacks_expected {
        hints.push(
            "Other members could not reach it either. Check the member and its machine, not this \
             agent."
                .to_owned(),
        );
    } else if nacks_expected > 0 && report.stream != StreamPing::Failed {
        // A refused connection ends the probe before helpers can reply.
        hints.push(format!(
            "Only {nacks} of {nacks_expected} indirect probe requests got a response. This agent \
             may be losing packets itself, so check its network too."
        ));
    }
}

fn about_verdict(change: &MemberChange, others: &Others<'_>, hints: &mut Vec<String>) {
    match &change.evidence.cause {
        Cause::SuspicionExpired { accusers, .. } if accusers.len() == 1 && others.witnesses > 0 => {
            hints.push(format!(
                "Only {:?} suspected the member; no other member confirmed it. If the member is \
                 running, check the network between these two.",
                accusers[0]
            ));
        }
        Cause::Declared { by } if **by != *others.local => {
            hints.push(others.refer_to(by, "declared the member dead"));
        }
        Cause::SuspicionExpired { .. }
        | Cause::Declared { .. }
        | Cause::HeardDown { .. }
        | Cause::Announced
        | Cause::ProbeFailed(_)
        | Cause::Accused { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => {}
    }
}

fn last_attempt(why: &Why) -> Option<&Attempt> {
    why.events.iter().rev().find_map(|event| match &event.kind {
        EventKind::Reconnect(attempt) => Some(&**attempt),
        _ => None,
    })
}

/// Explains a dead member whose machine was replaced, so that neither a restart nor a firewall helps.
fn about_replacement(why: &Why, others: &Others<'_>) -> Option<String> {
    let Some(member) = &why.member else {
        let last = &why.events.iter().filter_map(change).next_back()?.member;
        return (last.state == State::Dead && last.grace_period().is_some()).then(|| {
            "The member was ephemeral, and was removed after it had died. No cleanup is needed."
                .to_owned()
        });
    };
    let owner = match (others.successor, last_attempt(why).and_then(|it| it.error.as_ref())) {
        _ if member.state != State::Dead => return None,
        (Some(name), _) => format!("the member {name:?}."),
        (None, Some(JoinError::Stranger { name })) => {
            format!("{name:?}, a node of another cluster. The clusters stay separate.")
        }
        (None, _) => return None,
    };
    Some(format!(
        "The address {} now belongs to {owner} If {:?} is permanently gone, you can remove it \
         with \"mingle force-leave\".",
        member.address(),
        member.name()
    ))
}

/// Adds a hint if a dead member's machine refuses connections, unless the hint about the failed
/// probe says so already.
fn about_attempts(why: &Why, suspected: Option<&MemberChange>, hints: &mut Vec<String>) {
    let is_dead = why.member.as_ref().is_some_and(|member| member.state == State::Dead);
    let is_known = suspected.is_some_and(|change| match &change.evidence.cause {
        Cause::ProbeFailed(report) => report.stream == StreamPing::Failed,
        Cause::Accused { .. }
        | Cause::Announced
        | Cause::HeardDown { .. }
        | Cause::SuspicionExpired { .. }
        | Cause::Declared { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => false,
    });
    let refused = JoinError::Unreachable { kind: io::ErrorKind::ConnectionRefused };
    if let Some(attempt) = last_attempt(why)
        && attempt.error.as_ref() == Some(&refused)
        && is_dead
        && !is_known
    {
        hints.push(format!(
            "The member's machine refuses connections to {}, so the member's process has probably \
             stopped. Start it again. If it runs, a firewall rejects the connections.",
            attempt.to
        ));
    }
}

fn about_habits(why: &Why, hints: &mut Vec<String>) {
    let changes = recent(why).filter_map(change);
    let suspicions = changes.filter(|change| change.change == Change::Suspected).count();
    if suspicions >= OFTEN {
        hints.push(format!(
            "The member was suspected {suspicions} times. It is slow at times, or packets to it \
             get lost: check its CPU load and its network."
        ));
    }
    let is_refutation = |event: &&Event| matches!(event.kind, EventKind::Refuted { .. });
    let refuted = recent(why).filter(is_refutation).count();
    if refuted > 0 {
        let times = if refuted == 1 { "once".to_owned() } else { format!("{refuted} times") };
        let advice = match recent(why).filter_map(lateness).max() {
            Some(by) => format!(
                "It could not run for up to {by:.1?}: check whether it was paused or lacked CPU time."
            ),
            None => "Check its CPU load, and its network in both directions.".to_owned(),
        };
        hints.push(format!(
            "Other members suspected this agent or declared it dead {times}, because its responses \
             came late or not at all. {advice}"
        ));
    }
}

#[cfg(test)]
mod tests {
    use mingle::{Incarnation, Via};

    use super::*;

    #[test]
    fn a_failed_probe_says_what_to_check() {
        let report = ProbeReport {
            waited: Duration::from_secs(1),
            helpers: 3,
            nacks_expected: 3,
            nacks: 3,
            stream: StreamPing::NotTried,
            health: 0,
        };
        let table = [
            (report, 5, "Check the member and its machine, not this agent"),
            (ProbeReport { nacks: 1, ..report }, 5, "check its network too"),
            (
                ProbeReport { helpers: 0, nacks_expected: 0, nacks: 0, ..report },
                5,
                "Only this agent tried",
            ),
            (ProbeReport { helpers: 0, nacks_expected: 0, nacks: 0, ..report }, 0, ""),
        ];
        for (report, witnesses, expected) in table {
            let mut hints = Vec::new();
            about_probe(&report, witnesses, &mut hints);
            let hints = hints.join("\n");
            assert!(hints.contains(expected), "{hints}");
            assert_eq!(hints.is_empty(), expected.is_empty(), "{hints}");
        }
        let mut hints = Vec::new();
        let report = ProbeReport { stream: StreamPing::Failed, health: 2, ..report };
        about_probe(&report, 5, &mut hints);
        assert!(hints[0].contains("health score 2; 0 is healthy"), "{hints:?}");
        assert!(hints[1].starts_with("This agent could not connect"), "{hints:?}");
    }

    #[test]
    fn a_state_from_a_peers_view_refers_to_other_agents() {
        let evidence = Evidence {
            incarnation: Incarnation::FIRST,
            before: Some(State::Alive),
            cause: Cause::HeardDown { state: State::Dead },
            via: Via::Stream(([10, 0, 0, 1], 7946).into()),
            last_ack: Some(Duration::ZERO),
            lag: Duration::ZERO,
        };
        let mut hints = Vec::new();
        about_accusation(&evidence, &OTHERS, &mut hints);
        assert_eq!(hints.len(), 1, "{hints:?}");
        assert!(hints[0].contains("only from another member's view"), "{hints:?}");
    }

    const OTHERS: Others<'static> = Others {
        local: "a",
        witnesses: 1,
        successor: None,
        is_starved: false,
        runs_mingle: &|name| name != "serf",
    };

    #[test]
    fn only_mingle_agents_are_referred_to_mingle_why() {
        let hint = |name| OTHERS.refer_to(name, "suspected the member first");
        assert!(hint("b").contains("\"mingle why\" on that agent"), "{}", hint("b"));
        let serf = hint("serf");
        assert!(!serf.contains("mingle why") && serf.contains("read its log"), "{serf}");
    }
}
