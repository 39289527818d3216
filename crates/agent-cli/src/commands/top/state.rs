//! The data on the screen of `mingle top`.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use crate::api::{
    DecisionView, Details, MemberView, RecorderView, SelfView, StatusEvent, StreamEvent,
    TrafficView,
};
use crate::commands::members;
use crate::output::{cell, escape, shorten};
use crate::settings::cli::SortBy;

/// Everything that the agent has sent so far.
pub(super) struct State {
    /// The name and address of the agent.
    pub(super) agent: String,
    members: BTreeMap<String, MemberView>,
    /// The agent's last status, and its traffic in the last second.
    pub(super) status: Option<(StatusEvent, Rates)>,
    /// The events, the latest first.
    pub(super) entries: VecDeque<Entry>,
    pub(super) sort: SortBy,
    /// The number of members above the first visible one.
    pub(super) scroll: usize,
}

/// An event. Attempts to reach a dead member are shown in the entry that declared it dead, so that
/// they do not push it off the screen.
pub(super) struct Entry {
    pub(super) decision: DecisionView,
    /// The last failed attempt to reach the member. It includes the number of earlier ones.
    attempt: Option<DecisionView>,
}

impl Entry {
    /// Returns the text, safe to print on a terminal.
    pub(super) fn sentence(&self) -> String {
        let sentence = self.decision.sentence();
        let Some(attempt) = &self.attempt else { return sentence };
        let since = escape(attempt.first.get(11..19).unwrap_or_default());
        let times =
            if attempt.times == 1 { "once".to_owned() } else { format!("{} times", attempt.times) };
        format!("{sentence} (tried again {times} since {since}, without success)")
    }

    fn is_verdict_on(&self, address: SocketAddr) -> bool {
        let member = self.decision.change();
        member.is_some_and(|member| member.change == "failed" && member.address == address)
    }

    /// Returns `true` if `decision` is the same event with a higher count.
    fn is_repeated_by(&self, decision: &DecisionView) -> bool {
        let known = &self.decision;
        let is_same = match (&known.details, &decision.details) {
            (Some(Details::Reconnect(one)), Some(Details::Reconnect(other))) => one.to == other.to,
            (Some(Details::Conflict(one)), Some(Details::Conflict(other))) => one == other,
            _ => known.kind == decision.kind,
        };
        decision.times > 1 && known.first == decision.first && is_same
    }
}

/// The traffic in one second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rates {
    pub(super) packets_in: u64,
    pub(super) packets_out: u64,
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
}

/// The most events that are stored.
const MAX_ENTRIES: usize = 100;
/// The widest name of the agent, in columns.
const MAX_NAME: usize = 40;

impl State {
    pub(super) fn new(sort: SortBy, itself: &SelfView, past: RecorderView) -> Self {
        let name = shorten(&cell(&itself.name), MAX_NAME);
        let agent = format!("{name} at {}", itself.address);
        let (members, entries) = (BTreeMap::new(), VecDeque::new());
        let mut state = Self { agent, members, status: None, entries, sort, scroll: 0 };
        past.decisions.into_iter().for_each(|decision| state.note(decision));
        state
    }

    pub(super) fn take(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Snapshot(snapshot) => {
                let members = snapshot.members.into_iter();
                self.members = members.map(|member| (member.name.clone(), member)).collect();
            }
            StreamEvent::Change(change) => {
                let is_reaped =
                    change.decision.change().is_some_and(|member| member.change == "reaped");
                if is_reaped {
                    self.members.remove(&change.member.name);
                } else {
                    self.members.insert(change.member.name.clone(), change.member);
                }
                self.note(change.decision);
            }
            StreamEvent::Decision(decision) => {
                if let Some(link) = decision.link()
                    && let Some(member) = self.members.get_mut(&link.name)
                {
                    let is_degraded = matches!(decision.details, Some(Details::LinkDegraded(_)));
                    member.degraded = is_degraded.then(|| link.into());
                }
                self.note(*decision);
            }
            StreamEvent::Status(status) => {
                let before =
                    self.status.take().map_or(status.traffic, |(before, _)| before.traffic);
                let rates = Rates::between(before, status.traffic);
                self.status = Some((*status, rates));
            }
            StreamEvent::Rtts(rtts) => {
                for (name, rtt) in rtts {
                    if let Some(member) = self.members.get_mut(&name) {
                        member.rtt_ms = Some(rtt);
                    }
                }
            }
            StreamEvent::Gap(gap) => self.note(DecisionView::now("gap", gap.to_string(), None)),
            StreamEvent::Log(_)
            | StreamEvent::UserEvent(_)
            | StreamEvent::Query(_)
            | StreamEvent::Answer(_)
            | StreamEvent::Rotation(_)
            | StreamEvent::Entry(_)
            | StreamEvent::Holder(_)
            | StreamEvent::Turn(_)
            | StreamEvent::Services(_)
            | StreamEvent::Instances(_)
            | StreamEvent::Still
            | StreamEvent::End
            | StreamEvent::Unknown => {}
        }
    }

    fn note(&mut self, decision: DecisionView) {
        // The first events of the stream may also be in the history that was read at the start.
        let is_same =
            |known: &DecisionView| (&known.at, &known.text) == (&decision.at, &decision.text);
        if self.entries.iter().any(|entry| is_same(&entry.decision)) {
            return;
        }
        let attempt = decision.failed_attempt();
        if let Some(to) = attempt.map(|attempt| attempt.to) {
            if let Some(verdict) = self.entries.iter_mut().find(|entry| entry.is_verdict_on(to)) {
                verdict.attempt = Some(decision);
                return;
            }
            // Without such an entry, a repeated attempt replaces the one before it.
            if let Some(entry) =
                self.entries.iter_mut().find(|entry| entry.is_repeated_by(&decision))
            {
                entry.decision = decision;
                return;
            }
        }
        self.entries.retain(|entry| !entry.is_repeated_by(&decision));
        self.entries.push_front(Entry { decision, attempt: None });
        self.entries.truncate(MAX_ENTRIES);
    }

    /// Returns the members in the selected order.
    pub(super) fn members(&self) -> Vec<&MemberView> {
        let mut members: Vec<_> = self.members.values().collect();
        members.sort_by(|one, other| members::compare(self.sort, one, other));
        members
    }
}

impl Rates {
    fn between(before: TrafficView, now: TrafficView) -> Self {
        let bytes_in = |of: TrafficView| of.datagram_bytes_in + of.stream_bytes_in;
        let bytes_out = |of: TrafficView| of.datagram_bytes_out + of.stream_bytes_out;
        Self {
            packets_in: now.datagrams_in.saturating_sub(before.datagrams_in),
            packets_out: now.datagrams_out.saturating_sub(before.datagrams_out),
            bytes_in: bytes_in(now).saturating_sub(bytes_in(before)),
            bytes_out: bytes_out(now).saturating_sub(bytes_out(before)),
        }
    }
}

#[cfg(test)]
impl State {
    /// Makes the state of an agent that has sent nothing yet.
    pub(super) fn of(name: &str, sort: SortBy) -> Self {
        let (members, entries) = (BTreeMap::new(), VecDeque::new());
        let agent = format!("{name} at 127.0.0.1:7946");
        Self { agent, members, status: None, entries, sort, scroll: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ChangeEvent, LinkView, SnapshotEvent};

    fn member(name: &str, state: &str) -> MemberView {
        serde_json::from_value(serde_json::json!({
            "name": name, "address": "127.0.0.1:1", "state": state, "tags": {},
            "incarnation": 1, "since": "", "rtt_ms": null, "degraded": null,
        }))
        .unwrap()
    }

    fn change(member: MemberView, change: &str) -> StreamEvent {
        let decision: DecisionView = serde_json::from_value(serde_json::json!({
            "at": "", "first": "", "times": 1, "kind": "member", "text": change,
            "member": {
                "name": member.name, "change": change, "state": member.state, "incarnation": 1,
                "address": "127.0.0.1:1",
                "evidence": { "cause": "announced", "incarnation": 1, "via": "own", "lag_ms": 0.0 },
            },
        }))
        .unwrap();
        StreamEvent::Change(Box::new(ChangeEvent { version: 1, member, decision }))
    }

    #[test]
    fn events_update_the_members() {
        let mut state = State::of("a", SortBy::State);
        let members = vec![member("a", "alive"), member("b", "alive"), member("c", "left")];
        let snapshot = SnapshotEvent { version: 0, now: String::new(), members };
        state.take(StreamEvent::Snapshot(snapshot));
        state.take(change(member("b", "suspect"), "suspected"));
        state.take(change(member("c", "left"), "reaped"));
        state.take(StreamEvent::Rtts(BTreeMap::from([
            ("a".to_owned(), 2.5),
            ("x".to_owned(), 1.0),
        ])));
        let link = LinkView {
            name: "a".to_owned(),
            kind: "streams_only".to_owned(),
            since: String::new(),
        };
        let decision =
            DecisionView { details: Some(Details::LinkDegraded(link)), ..DecisionView::default() };
        state.take(StreamEvent::Decision(Box::new(decision)));
        let members = state.members();
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        assert_eq!(names, ["b", "a"]);
        assert_eq!((members[1].rtt_ms, members[1].degraded.is_some()), (Some(2.5), true));
        let texts: Vec<_> =
            state.entries.iter().map(|entry| entry.decision.text.as_str()).collect();
        assert_eq!(texts, ["", "reaped", "suspected"]);
        state.take(StreamEvent::Gap(crate::api::GapEvent::RECONNECTED));
        assert_eq!(state.entries[0].sentence(), "gap: reconnected, so events may be missing");
    }

    fn attempt(port: u16, times: u64) -> StreamEvent {
        let decision = serde_json::from_value(serde_json::json!({
            "at": format!("2026-11-21T10:00:{:02}.000Z", times + 5), "first": "2026-11-21T10:00:05.000Z",
            "times": times, "kind": "reconnect", "text": "tried",
            "reconnect": {
                "to": format!("127.0.0.1:{port}"), "sought": "failed", "error": "refused",
            },
        }));
        StreamEvent::Decision(Box::new(decision.unwrap()))
    }

    #[test]
    fn failed_attempts_are_merged_and_push_out_no_other_event() {
        let mut state = State::of("a", SortBy::State);
        for times in 1..=9 {
            state.take(attempt(2, times));
        }
        state.take(change(member("b", "dead"), "failed"));
        for times in 1..=2 * MAX_ENTRIES as u64 {
            state.take(attempt(1, times.min(50)));
            state.take(attempt(2, times + 9));
        }
        let sentences: Vec<_> = state.entries.iter().map(Entry::sentence).collect();
        let verdict =
            "\"b\" failed (tried again 50 times since 10:00:05, without success)".to_owned();
        assert_eq!(sentences, [verdict, "tried".to_owned()]);
        assert_eq!(state.entries[1].decision.times, 209);
    }
}
