use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::history::event::{Conflict, Event, EventKind};
use crate::history::member::Member;
use crate::ring::{Kept, Ring};

/// The last events of a node. Returned by [`crate::Cluster::history`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History {
    /// At most 256 events and 256 KiB, the oldest first.
    pub events: Vec<Event>,
    /// Events that are no longer kept; `None` while the history is complete.
    pub dropped: Option<Dropped>,
}

/// Events that a node no longer keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dropped {
    /// The number of events.
    pub count: u64,
    /// The time of the last of them. All later events are still kept.
    pub until: SystemTime,
}

/// Keeps the last events, and merges repeated ones.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// Ordered by the last time that each happened.
    events: Ring<Stored>,
    dropped: Option<Dropped>,
}

/// Late wake-ups within this time become one event.
const MERGE_LATENESS: Duration = Duration::from_secs(60);

impl Recent {
    /// Creates an event. If it repeats an earlier one, that one is removed and merged into it.
    pub(crate) fn merge(&mut self, kind: EventKind, at: SystemTime, version: u64) -> Event {
        let Some(earlier) = self.take_repeated(&kind, at) else {
            return Event::once(kind, at, version);
        };
        let kind = match (&earlier.kind, kind) {
            // The longest delay counts. For all other kinds, the latest event does.
            (&EventKind::Late { by }, EventKind::Late { by: now }) => {
                EventKind::Late { by: by.max(now) }
            }
            (_, kind) => kind,
        };
        Event { kind, at, first: earlier.first, times: earlier.times + 1, version }
    }

    /// Adds an event, and returns how many were dropped for it.
    pub(crate) fn push(&mut self, event: Event) -> usize {
        let mut count = 0;
        self.events.push(Stored::new(event), |stored| {
            let at = stored.event().at;
            let before = self.dropped.unwrap_or(Dropped { count: 0, until: at });
            self.dropped = Some(Dropped { count: before.count + 1, until: before.until.max(at) });
            count += 1;
        });
        count
    }

    pub(crate) fn read(&self) -> History {
        let events = self.events.items().iter().map(Stored::event).collect();
        History { events, dropped: self.dropped }
    }

    fn take_repeated(&mut self, kind: &EventKind, at: SystemTime) -> Option<Event> {
        let subject = Subject::of(kind)?;
        let same = |stored: &Stored| stored.subject().as_ref() == Some(&subject);
        let index = self.events.items().iter().rposition(same)?;
        let is_repeated = repeats(&self.events.items()[index].event(), kind, at);
        is_repeated.then(|| self.events.remove(index).event())
    }
}

/// An event, stored in a quarter of its size. Most events are changes of members, and a member
/// already stores the last change of its state.
#[derive(Debug)]
enum Stored {
    /// The event that brought this member into its state.
    Reason(Arc<Member>),
    Other(Box<Event>),
}

impl Stored {
    fn new(event: Event) -> Self {
        if let EventKind::Member(change) = &event.kind
            && change.member.is_reason(change, &event)
        {
            return Self::Reason(Arc::clone(&change.member));
        }
        Self::Other(Box::new(event))
    }

    fn event(&self) -> Event {
        match self {
            Self::Reason(member) => {
                member.reason().expect("`new` has checked that it has a reason")
            }
            Self::Other(event) => (**event).clone(),
        }
    }

    fn subject(&self) -> Option<Subject<'_>> {
        match self {
            Self::Reason(_) => None,
            Self::Other(event) => Subject::of(&event.kind),
        }
    }
}

impl Kept for Stored {
    const MAX_ITEMS: usize = 256;
    /// Names may have 255 bytes, and a verdict may list many accusers.
    const MAX_BYTES: usize = 256 << 10;

    fn kind(&self) -> &'static str {
        match self {
            Self::Reason(_) => "member",
            Self::Other(event) => event.kind.as_str(),
        }
    }

    fn bytes(&self) -> usize {
        self.event().kind.bytes()
    }
}

/// The subject of an event that may be repeated.
#[derive(PartialEq)]
enum Subject<'a> {
    Address(SocketAddr),
    Claimants(&'a str, SocketAddr, SocketAddr),
    Lateness,
}

impl<'a> Subject<'a> {
    fn of(kind: &'a EventKind) -> Option<Self> {
        match kind {
            EventKind::Reconnect(attempt) => Some(Self::Address(attempt.to)),
            EventKind::Conflict(conflict) => {
                let Conflict { name, held, claimed } = &**conflict;
                Some(Self::Claimants(name, *held, *claimed))
            }
            EventKind::Late { .. } => Some(Self::Lateness),
            _ => None,
        }
    }
}

/// Returns `true` if an event only repeats the last one with the same subject.
fn repeats(last: &Event, kind: &EventKind, at: SystemTime) -> bool {
    match (&last.kind, kind) {
        (EventKind::Reconnect(last), EventKind::Reconnect(attempt)) => {
            last.error.is_none() == attempt.error.is_none()
        }
        (EventKind::Late { .. }, _) => {
            at.duration_since(last.at).is_ok_and(|between| between < MERGE_LATENESS)
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use mingle_proto::{Cause, Change, Config, Evidence, Instant, Local, Node, Sought, Via};
    use mingle_wire::State;

    use super::*;
    use crate::JoinError;
    use crate::history::event::{Attempt, MemberChange};
    use crate::history::member::tests::member;

    fn second(n: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(n)
    }

    fn change(name: &str, cause: Cause) -> EventKind {
        let member = Arc::new(member(name, State::Dead, second(0)));
        let evidence = Evidence {
            incarnation: member.incarnation,
            before: Some(State::Suspect),
            cause,
            via: Via::Own,
            last_ack: None,
            lag: Duration::ZERO,
        };
        let evidence = Arc::new(evidence);
        EventKind::Member(MemberChange { change: Change::Failed, member, evidence })
    }

    fn address(n: u8) -> SocketAddr {
        ([10, 0, 0, n], 7946).into()
    }

    fn attempt(n: u8, error: Option<JoinError>) -> EventKind {
        let attempt = Attempt { to: address(n), sought: Sought::Failed, error };
        EventKind::Reconnect(Box::new(attempt))
    }

    /// Adds an event at this second, and returns how many were dropped.
    fn add(recent: &mut Recent, at: u64, kind: EventKind) -> usize {
        let event = recent.merge(kind, second(at), at);
        recent.push(event)
    }

    /// Returns the kind, first second, last second and number of times of each event.
    fn lines(recent: &Recent) -> Vec<(&'static str, u64, u64, u64)> {
        let seconds = |at: SystemTime| at.duration_since(second(0)).unwrap().as_secs();
        let line = |event: &Event| {
            (event.kind.as_str(), seconds(event.first), seconds(event.at), event.times)
        };
        recent.read().events.iter().map(line).collect()
    }

    #[test]
    fn a_flood_of_one_kind_leaves_the_other_kinds() {
        let mut recent = Recent::default();
        add(&mut recent, 1, EventKind::Health { before: 0, score: 2 });
        let mut dropped = 0;
        for n in 0..10_000 {
            dropped += add(&mut recent, 2 + n, change("member", Cause::Goodbye));
        }
        let history = recent.read();
        assert_eq!(history.events.len(), Stored::MAX_ITEMS);
        assert_eq!(history.events[0].kind.as_str(), "health");
        assert_eq!(history.events[1].at, second(2 + 10_000 - 255));
        let expected = Dropped { count: 10_000 - 255, until: second(2 + 10_000 - 256) };
        assert_eq!((history.dropped, dropped), (Some(expected), 10_000 - 255));
    }

    #[test]
    fn the_reason_for_a_state_is_compact_and_reads_back_whole() {
        let mut recent = Recent::default();
        let EventKind::Member(failed) = change("a", Cause::Goodbye) else { unreachable!() };
        let node = Node::new(Config::lan(), Local::new("a", address(1).into()), 0, Instant::ORIGIN);
        let local = node.expect("it can run").local();
        let mut before: Option<Arc<Member>> = None;
        for (at, change) in [(1, Change::Failed), (2, Change::Updated)] {
            let evidence = Arc::clone(&failed.evidence);
            let member =
                Member::after(change, &evidence, (second(at), at), &local, before.as_deref());
            let member = Arc::new(member);
            before = Some(Arc::clone(&member));
            add(&mut recent, at, EventKind::Member(MemberChange { change, member, evidence }));
        }
        let is_reason = |stored: &Stored| matches!(stored, Stored::Reason(_));
        assert!(recent.events.items().iter().map(is_reason).eq([true, false]));
        let events = recent.read().events;
        let texts: Vec<_> = events.iter().map(ToString::to_string).collect();
        assert_eq!(
            texts,
            ["\"a\" failed: it left gracefully", "\"a\" updated: it left gracefully"]
        );
        assert_eq!(events.iter().map(|event| event.version).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(lines(&recent), [("member", 1, 1, 1), ("member", 2, 2, 1)]);
    }

    #[test]
    fn long_names_and_many_accusers_are_bounded_in_bytes() {
        let mut recent = Recent::default();
        let name = "x".repeat(255);
        let accusers = vec![Arc::from(name.as_str()); 100];
        let cause = Cause::SuspicionExpired { accusers, ran: Duration::from_secs(1) };
        for n in 0..1000 {
            add(&mut recent, n, change(&name, cause.clone()));
        }
        let events = recent.read().events;
        let bytes: usize = events.iter().map(|event| event.kind.bytes()).sum();
        assert!(bytes <= Stored::MAX_BYTES, "{bytes}");
        assert!(events.len() >= 8, "{}", events.len());
    }

    #[test]
    fn failed_attempts_at_one_address_are_one_event_until_one_succeeds() {
        let mut recent = Recent::default();
        for n in 0..1000 {
            add(&mut recent, n, attempt(1, Some(JoinError::Unanswered)));
        }
        add(&mut recent, 1000, attempt(2, Some(JoinError::Unanswered)));
        add(&mut recent, 1001, attempt(1, None));
        add(&mut recent, 1002, attempt(1, Some(JoinError::Unanswered)));
        let expected = [
            ("reconnect", 0, 999, 1000),
            ("reconnect", 1000, 1000, 1),
            ("reconnect", 1001, 1001, 1),
            ("reconnect", 1002, 1002, 1),
        ];
        assert_eq!(lines(&recent), expected);
        assert_eq!(recent.read().dropped, None);
    }

    #[test]
    fn a_conflict_that_goes_on_is_one_event_and_comes_last() {
        let mut recent = Recent::default();
        let conflict = |held, claimed| {
            let (held, claimed) = (address(held), address(claimed));
            EventKind::Conflict(Box::new(Conflict { name: "a".into(), held, claimed }))
        };
        add(&mut recent, 1, conflict(1, 2));
        add(&mut recent, 2, conflict(1, 3));
        add(&mut recent, 3, conflict(1, 2));
        assert_eq!(lines(&recent), [("conflict", 2, 2, 1), ("conflict", 1, 3, 2)]);
    }

    #[test]
    fn lateness_within_a_minute_is_one_event_with_the_longest_delay() {
        let mut recent = Recent::default();
        for (at, by) in [(1, 3), (50, 7), (100, 2), (200, 1)] {
            add(&mut recent, at, EventKind::Late { by: Duration::from_secs(by) });
        }
        assert_eq!(lines(&recent), [("late", 1, 100, 3), ("late", 200, 200, 1)]);
        let text = recent.read().events[0].to_string();
        assert_eq!(text, "late: this node could not run for 7.0s (3 times)");
    }
}
