//! Explains the states of members with the events that the agent has recorded.

use std::sync::Arc;
use std::time::SystemTime;

use mingle::{Capabilities, Cluster, Dropped, Event, History, Member, State, State as MemberState};

use super::hints::{self, Others};
use super::messages::Journal;
use super::{members, views};
use crate::api::{DecisionView, Details, DroppedView, RecorderView, WaitView, WhyView};
use crate::error::Error;
use crate::output::timestamp_millis;

/// Explains why a member is in its state, even if the agent has only events about it.
pub async fn explain(cluster: &Cluster, journal: &Journal, name: &str) -> Result<WhyView, Error> {
    let is_starved = cluster.stats_of_node().await.get("starved") == Some(1);
    let wait = cluster.why_suspect(name).await;
    let why = of_node(cluster, name, is_starved);
    let mut why = why.ok_or_else(|| members::unknown(cluster, name))?;
    let after = |time| timestamp_millis(SystemTime::now() + time);
    why.wait = wait.map(|wait| WaitView {
        reason: wait.reason.as_str().to_owned(),
        text: wait.reason.to_string(),
        until: after(wait.remaining),
        latest: after(wait.at_most),
    });
    let is_about = |entry: &DecisionView| match &entry.details {
        Some(Details::UserEvent(sent) | Details::EventDropped(sent)) if sent.from == name => true,
        Some(Details::UserEvent(_) | Details::Query(_)) => false,
        _ => why.itself,
    };
    let is_event = |entry: &DecisionView| matches!(entry.details, Some(Details::UserEvent(_)));
    let (events, failures): (Vec<_>, _) =
        journal.history().0.into_iter().filter(is_about).partition(is_event);
    for mut entries in [events, failures] {
        let latest = entries.split_off(entries.len().saturating_sub(MAX_MESSAGES));
        why.timeline = merge(why.timeline, latest);
    }
    Ok(why)
}

/// The most user events in an explanation, and the most failures, so that neither hides the rest.
const MAX_MESSAGES: usize = 10;

/// Merges two lists by time. Each keeps its own order, even if the clock was set back.
fn merge(events: Vec<DecisionView>, messages: Vec<DecisionView>) -> Vec<DecisionView> {
    let (mut merged, mut messages) = (Vec::new(), messages.into_iter().peekable());
    for event in events {
        merged.extend(std::iter::from_fn(|| messages.next_if(|message| message.at < event.at)));
        merged.push(event);
    }
    merged.extend(messages);
    merged
}

/// Returns a hint for each reason why the traffic of a suspect or dead member may have been refused.
fn refusals(cluster: &Cluster, member: &Member) -> Vec<String> {
    let has_failed = matches!(member.state, State::Suspect | State::Dead);
    let refused = cluster.refused().into_iter();
    refused
        .filter(|refused| has_failed && refused.from.to_canonical() == member.address().ip())
        .map(|it| {
            format!("This agent has rejected packets or streams from its address: {}.", it.remedy)
        })
        .collect()
}

/// Explains the state with the events of the node alone.
fn of_node(cluster: &Cluster, name: &str, is_starved: bool) -> Option<WhyView> {
    let why = cluster.why(name)?;
    let local = cluster.name();
    let members = cluster.members();
    let witnesses = witnesses(&members, &[local, name]);
    let address = why.member.as_ref().map(|member| member.address());
    let successor = members.iter().find(|it| it.state.is_live() && Some(it.address()) == address);
    let successor = successor.map(|member| member.name());
    // Assume mingle if the member was forgotten and its versions with it.
    let runs_mingle = |name: &str| {
        let member = cluster.member(name);
        member.is_none_or(|member| Capabilities::of(member.versions()).mingle)
    };
    let others = Others { local, witnesses, successor, is_starved, runs_mingle: &runs_mingle };
    let mut hints = hints::of(&why, &others);
    let behind_nat = cluster.behind_nat().into_iter().find(|member| member.name == name);
    hints.splice(..0, behind_nat.map(|member| format!("{member}.")));
    hints.splice(..0, why.member.iter().flat_map(|member| refusals(cluster, member)));
    let rest = cluster.resting().filter(|_| name == local);
    hints.splice(..0, rest.map(|_| hints::OWN_REST.to_owned()));
    let age = |member: &Arc<Member>| why.now.duration_since(member.since).unwrap_or_default();
    Some(WhyView {
        name: name.to_owned(),
        itself: name == local,
        rest: rest.as_ref().map(views::rest),
        now: timestamp_millis(why.now),
        member: why.member.as_deref().map(views::member),
        state_seconds: why.member.as_ref().map(|member| age(member).as_secs()),
        wait: None,
        timeline: decisions(&why.events),
        ourselves: decisions(&why.local_events),
        hints,
        dropped: why.dropped.map(dropped),
    })
}

/// Returns the number of live members, except for those in `without`.
fn witnesses(members: &[Arc<Member>], without: &[&str]) -> usize {
    let is_witness = |member: &&Arc<Member>| match member.state {
        MemberState::Alive | MemberState::Suspect => !without.contains(&member.name()),
        MemberState::Dead | MemberState::Left => false,
    };
    members.iter().filter(is_witness).count()
}

/// Returns the recent events about all members and the agent itself.
pub fn recorder(cluster: &Cluster, journal: &Journal) -> RecorderView {
    let History { events, dropped: lost, .. } = cluster.history();
    let (messages, lost_messages) = journal.history();
    RecorderView {
        now: timestamp_millis(SystemTime::now()),
        decisions: merge(decisions(&events), messages),
        dropped: DroppedView::sum(lost.map(dropped), lost_messages),
    }
}

fn dropped(dropped: Dropped) -> DroppedView {
    DroppedView { count: dropped.count, until: timestamp_millis(dropped.until) }
}

fn decisions(events: &[Event]) -> Vec<DecisionView> {
    events.iter().map(views::decision).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mingle::transport::MemoryNetwork;
    use mingle::{Config, Events};

    use super::*;
    use mingle_agent_cli::commands::why;

    fn start(network: &MemoryNetwork, name: &str, n: u8) -> Cluster {
        let config = Config {
            probe_interval: Duration::from_millis(200),
            probe_timeout: Duration::from_millis(100),
            ..Config::local()
        };
        let transport = network.transport(([10, 0, 0, n], 7946).into()).unwrap();
        Cluster::builder(name).config(config).start_on(transport).unwrap()
    }

    /// Waits for the next event of this kind.
    async fn wait_for(events: &mut Events, kind: &str) {
        let found = async {
            while let Some(event) = events.next().await {
                if event.kind.as_str() == kind {
                    return;
                }
            }
            panic!("the node has stopped");
        };
        tokio::time::timeout(Duration::from_secs(20), found).await.expect("the event in 20 s");
    }

    #[tokio::test]
    async fn a_degraded_link_is_reported_in_json_and_in_text() {
        let network = MemoryNetwork::new();
        let (a, b) = (start(&network, "a", 1), start(&network, "b", 2));
        assert!(b.join([a.local_addr()]).await.succeeded());
        let mut events = a.events();
        network.cut_packets(a.local_addr(), b.local_addr());
        wait_for(&mut events, "link_degraded").await;

        let view = of_node(&a, "b", false).unwrap();
        let link = view.member.as_ref().unwrap().degraded.as_ref().unwrap();
        assert_eq!(link.kind, "streams_only");
        let of_kind =
            |decision: &&DecisionView| matches!(&*decision.kind, "link_degraded" | "link_restored");
        let decision = view.timeline.iter().rfind(of_kind).unwrap();
        let recorded = decision.link().unwrap();
        assert_eq!(decision.kind, "link_degraded");
        assert_eq!((recorded.name.as_str(), recorded.kind.as_str()), ("b", "streams_only"));
        let hint = "The member responds over TCP, but UDP packets get lost.";
        assert!(view.hints.iter().any(|other| other.starts_with(hint)), "{:?}", view.hints);
        let text = why::text(&view);
        for expected in
            [" (streams only): packets to or from it", "  link degraded: ", "  it began at "]
        {
            assert!(text.contains(expected), "{expected:?}: {text}");
        }

        network.mend(a.local_addr(), b.local_addr());
        wait_for(&mut events, "link_restored").await;
        let view = of_node(&a, "b", false).unwrap();
        assert_eq!(view.member.as_ref().unwrap().degraded, None);
        assert!(!view.hints.iter().any(|other| other.starts_with(hint)), "{:?}", view.hints);
        let decision = view.timeline.iter().rfind(of_kind).unwrap();
        let restored = decision.link().unwrap();
        assert_eq!(decision.kind, "link_restored");
        assert_eq!((restored.name.as_str(), restored.kind.as_str()), ("b", "streams_only"));
        a.stop().await;
        b.stop().await;
    }
}
