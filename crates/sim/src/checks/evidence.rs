//! Each membership event has evidence that explains it: cause, source and incarnation fit the
//! change. Operators rely on the evidence to learn why a member was declared dead.

use mingle_proto::{Cause, Change, Config, Evidence, Member, ProbeReport, StreamPing, Via};
use mingle_wire::{Incarnation, State};

use super::results::{Checker, Results};

/// Checks the evidence of an event, as far as the event alone allows.
pub(super) fn member_changed(
    results: &mut Results,
    config: &Config,
    change: Change,
    member: &Member,
    evidence: &Evidence,
) {
    let name = member.name();
    results.check(Checker::Evidence, explains(change, member, evidence), || {
        let Evidence { cause, via, .. } = evidence;
        format!("{name} {}, but {cause:?} ({via}) cannot be the reason", change.as_str())
    });
    let (claimed, is) = (evidence.incarnation, member.incarnation);
    // A refutation is above its claim, and a late profile update may be below the known
    // incarnation.
    let may_differ = change == Change::Updated || is_refutation(change, member, evidence);
    results.check(Checker::Evidence, claimed == is || (may_differ && claimed < is), || {
        let change = change.as_str();
        format!("{name} {change} at incarnation {is}, but the evidence is a claim at {claimed}")
    });
    match &evidence.cause {
        Cause::ProbeFailed(report) => probe(results, config, name, report),
        Cause::SuspicionExpired { accusers, ran } => {
            let distinct = accusers.iter().enumerate().all(|(i, a)| !accusers[..i].contains(a));
            let sane = !accusers.is_empty() && distinct && !ran.is_zero();
            results.check(Checker::Evidence, sane, || {
                format!(
                    "{name} failed after {ran:?}, accused by {accusers:?}; \
                     expected a positive time and distinct accusers"
                )
            });
        }
        Cause::HeardDown { state } => {
            results.check(Checker::Evidence, matches!(state, State::Suspect | State::Dead), || {
                format!("{name} is accused because a peer has it {state}; expected suspect or dead")
            });
        }
        Cause::Announced
        | Cause::Accused { .. }
        | Cause::Declared { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => {}
    }
}

/// Checks that a refutation is above the claim, unless the incarnation is the highest possible one.
pub(super) fn refuted(results: &mut Results, incarnation: Incarnation, evidence: &Evidence) {
    let claimed = evidence.incarnation;
    let above = incarnation > claimed || incarnation == Incarnation::LAST;
    results.check(Checker::Evidence, above, || {
        format!("the node refuted a claim at incarnation {claimed} with incarnation {incarnation}")
    });
    let is_received = matches!(evidence.via, Via::Packet(_) | Via::Stream(_));
    let refutable = match evidence.cause {
        Cause::Announced
        | Cause::Accused { .. }
        | Cause::HeardDown { .. }
        | Cause::Declared { .. }
        | Cause::Goodbye => true,
        Cause::ProbeFailed(_)
        | Cause::SuspicionExpired { .. }
        | Cause::Superseded { .. }
        | Cause::Forced
        | Cause::Expired => false,
    };
    results.check(Checker::Evidence, is_received && refutable, || {
        let Evidence { cause, via, .. } = evidence;
        format!("the node refuted {cause:?} ({via}), which is not a claim by a peer")
    });
}

/// Returns whether the node raised its own incarnation because of a received claim.
fn is_refutation(change: Change, member: &Member, evidence: &Evidence) -> bool {
    change == Change::Renewed && member.state == State::Alive && !matches!(evidence.via, Via::Own)
}

fn explains(change: Change, member: &Member, evidence: &Evidence) -> bool {
    let own = matches!(evidence.via, Via::Own);
    let packet = matches!(evidence.via, Via::Packet(_));
    let stream = matches!(evidence.via, Via::Stream(_));
    let cause = &evidence.cause;
    let announced = matches!(cause, Cause::Announced) && !own;
    let accused = match cause {
        Cause::ProbeFailed(_) => own,
        Cause::Accused { .. } => packet,
        Cause::HeardDown { .. } => stream,
        Cause::Announced
        | Cause::SuspicionExpired { .. }
        | Cause::Declared { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => false,
    };
    let declared = matches!(cause, Cause::Declared { .. }) && packet;
    let goodbye = matches!(cause, Cause::Goodbye);
    match change {
        Change::Joined => announced || (accused && member.state == State::Suspect),
        Change::Suspected => accused,
        Change::Recovered => announced,
        Change::Updated => matches!(cause, Cause::Announced),
        // A node can refute any claim about itself.
        Change::Renewed => match member.state {
            State::Alive => announced || (accused && !own) || declared || (goodbye && !own),
            State::Suspect => accused,
            State::Dead => declared,
            State::Left => goodbye && !own,
        },
        Change::Failed => {
            let moved = matches!(cause, Cause::Superseded { .. }) && !own;
            let followed = stream && matches!(cause, Cause::HeardDown { state: State::Dead });
            declared
                || moved
                || followed
                || (own && matches!(cause, Cause::SuspicionExpired { .. }))
        }
        Change::Left => goodbye || (own && matches!(cause, Cause::Forced)),
        Change::Reaped => own && matches!(cause, Cause::Expired),
    }
}

/// Checks the report of a failed probe against the configuration.
fn probe(results: &mut Results, config: &Config, name: &str, report: &ProbeReport) {
    let &ProbeReport { waited, helpers, nacks_expected, nacks, stream, health } = report;
    let counts = nacks <= nacks_expected
        && nacks_expected <= helpers
        && helpers <= config.indirect_checks
        && health < config.awareness_max_multiplier;
    // A machine that refuses connections ends a probe early, but never before helpers are asked.
    let was_refused = stream == StreamPing::Failed
        && config.has_observers()
        && waited >= config.probe_timeout / 8;
    // The checker of answers verifies the rounds of a survey.
    let is_survey =
        config.has_observers() && nacks_expected == 0 && waited >= config.probe_timeout * 6;
    let long_enough = was_refused
        || is_survey
        || waited >= config.probe_interval.saturating_mul(health.saturating_add(1));
    let tried = match stream {
        StreamPing::NotTried => true,
        StreamPing::Silent | StreamPing::Failed => config.stream_pings,
        StreamPing::Answered => false,
    };
    results.check(Checker::Evidence, counts && long_enough && tried, || {
        format!("{name} failed a probe with an impossible report: {report:?}")
    });
}
