use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use mingle::ring::Ring;
use mingle::{Change, EventKind, Member, MemberChange};
use tokio::sync::broadcast;

use super::event::{self, Event};
use super::member_texts::{MemberTexts, StaleChunk};
use crate::agent::views;
use crate::api::{ChangeEvent, DecisionView, GapEvent, SnapshotEvent, StatusEvent, StreamEvent};
use crate::output::timestamp_millis;

/// The maximum number of events that wait for a slow watcher before some are dropped.
const MAX_QUEUED: usize = 1024;

/// The recent events, and the state that a new watcher needs first.
pub(super) struct EventLog {
    /// Distinguishes this process's event numbers from those of other processes.
    epoch: u64,
    /// The number of the last event after which a watcher can resume.
    number: u64,
    /// The version of the view after that event.
    version: u64,
    members: MemberTexts,
    recent: Ring<Event>,
    status_count: u32,
    rtts: Bytes,
    ended: bool,
    sender: broadcast::Sender<Message>,
}

/// A message to all watchers.
#[derive(Clone, Debug)]
pub(super) enum Message {
    Event(Event),
    /// Each watcher fetches the latest round trip times, which may be large.
    Rtts,
    /// Each watcher fetches a snapshot.
    Resync,
}

impl EventLog {
    pub(super) fn new(epoch: SystemTime) -> Self {
        let epoch = epoch.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        Self {
            epoch: u64::try_from(epoch).unwrap_or(u64::MAX),
            number: 0,
            version: 0,
            members: MemberTexts::default(),
            recent: Ring::default(),
            status_count: 0,
            rtts: Bytes::new(),
            ended: false,
            sender: broadcast::Sender::new(MAX_QUEUED),
        }
    }

    /// Adds an event of the node.
    pub(super) fn add(&mut self, event: &mingle::Event) {
        match &event.kind {
            EventKind::Snapshot(members) => self.replace(event.version, members),
            EventKind::Gap { missed } => self.gap(*missed),
            EventKind::Member(change) => self.change(event, change),
            kind => {
                if let EventKind::LinkDegraded(change) | EventKind::LinkRestored(change) = kind {
                    self.members.invalidate(&change.name);
                }
                self.decide(views::decision(event));
            }
        }
    }

    /// Adds an event that is not about a member.
    pub(super) fn decide(&mut self, decision: DecisionView) {
        self.record(&StreamEvent::Decision(Box::new(decision)));
    }

    fn replace(&mut self, version: u64, members: &[Arc<Member>]) {
        self.version = version;
        self.members.clear();
        members.iter().for_each(|member| self.members.insert(member));
        self.number += 1;
        // No watcher can resume from before a snapshot.
        self.recent = Ring::default();
        self.send(Message::Resync);
    }

    fn change(&mut self, event: &mingle::Event, change: &MemberChange) {
        let member = &change.member;
        self.version = event.version;
        if change.change == Change::Reaped {
            self.members.remove(member.name());
        } else {
            self.members.insert(member);
        }
        self.record(&StreamEvent::Change(Box::new(ChangeEvent {
            version: event.version,
            member: views::member(member),
            decision: views::decision(event),
        })));
    }

    pub(super) fn gap(&mut self, missed: u64) {
        self.record(&StreamEvent::Gap(GapEvent { missed }));
    }

    /// Sends the agent's status. Watchers that reconnect do not get it again.
    pub(super) fn status(&mut self, status: StatusEvent) {
        self.status_count = self.status_count.wrapping_add(1);
        self.send(Message::Event(Event::new(None, &StreamEvent::Status(Box::new(status)))));
    }

    /// Returns the number of status events so far.
    pub(super) const fn status_count(&self) -> u32 {
        self.status_count
    }

    /// Sends the latest round trip times, in milliseconds by name.
    pub(super) fn send_rtts(&mut self) {
        let members = self.members.members();
        let rtt = |member: &Arc<Member>| Some((member.name().to_owned(), views::rtt_ms(member)?));
        self.rtts = Event::new(None, &StreamEvent::Rtts(members.filter_map(rtt).collect())).bytes;
        self.send(Message::Rtts);
    }

    /// Returns the round trip times that were sent last.
    pub(super) fn rtts(&self) -> Bytes {
        self.rtts.clone()
    }

    pub(super) fn end(&mut self) {
        self.ended = true;
        self.send(Message::Event(end_event()));
        // Without a sender, receivers end after their queued events.
        self.sender = broadcast::Sender::new(1);
    }

    /// Subscribes a watcher, which resumes after this event if all later ones are still available.
    pub(super) fn subscribe(&mut self, after: Option<(u64, u64)>) -> Subscription {
        let recent = after.and_then(|after| self.since(after));
        let has_resumed = recent.is_some();
        let mut first = recent.unwrap_or_else(|| self.snapshot());
        first.extend(self.ended.then(|| end_event().bytes));
        Subscription { first, later: (!self.ended).then(|| self.sender.subscribe()), has_resumed }
    }

    /// Returns the events after this one, or `None` if some are no longer available.
    fn since(&self, (epoch, number): (u64, u64)) -> Option<VecDeque<Bytes>> {
        let recent = self.recent.items();
        let oldest = recent.front().and_then(|event| event.number).unwrap_or(self.number + 1);
        let is_complete = epoch == self.epoch && number <= self.number && oldest <= number + 1;
        let is_later = |event: &&Event| event.number > Some(number);
        let bytes = |event: &Event| event.bytes.clone();
        is_complete.then(|| recent.iter().filter(is_later).map(bytes).collect())
    }

    /// Builds a snapshot in pieces, most of which are shared with other snapshots.
    fn snapshot(&mut self) -> VecDeque<Bytes> {
        let now = timestamp_millis(SystemTime::now());
        let empty = SnapshotEvent { version: self.version, now, members: Vec::new() };
        let event = Event::new(Some((self.epoch, self.number)), &StreamEvent::Snapshot(empty));
        let end = event.bytes.len() - event::END_OF_LIST.len();
        assert_eq!(&event.bytes[end..], event::END_OF_LIST.as_bytes());
        let first = event.bytes.slice(..end);
        let members = self.members.format();
        let last = event.bytes.slice(end..);
        match &members[..] {
            // One piece is enough for a small view.
            [] => [event.bytes].into(),
            [all] => [[first, all.clone(), last].concat().into()].into(),
            [..] => [first].into_iter().chain(members).chain([last]).collect(),
        }
    }

    /// Returns the chunks to format before a snapshot. Returns none if the watcher can resume after
    /// this event.
    pub(super) fn stale_chunks(&self, after: Option<(u64, u64)>) -> Vec<StaleChunk> {
        let can_resume = after.is_some_and(|after| self.since(after).is_some());
        if can_resume { Vec::new() } else { self.members.stale_chunks() }
    }

    pub(super) fn store_text(&mut self, chunk: &StaleChunk, text: Bytes) {
        self.members.store(chunk, text);
    }

    /// Frees the members' texts. Snapshots that are being sent keep theirs.
    pub(super) fn clear_texts(&mut self) {
        self.members.clear_texts();
    }

    fn record(&mut self, event: &StreamEvent) {
        self.number += 1;
        let event = Event::new(Some((self.epoch, self.number)), event);
        self.recent.push(event.clone(), drop);
        self.send(Message::Event(event));
    }

    fn send(&self, message: Message) {
        // Sending fails if there are no watchers.
        let _ = self.sender.send(message);
    }
}

/// Returns the last event of each stream.
fn end_event() -> Event {
    Event::new(None, &StreamEvent::End)
}

/// The first events of a watcher, and a receiver for later ones, which is `None` after the agent's
/// end.
pub(super) struct Subscription {
    pub(super) first: VecDeque<Bytes>,
    pub(super) later: Option<broadcast::Receiver<Message>>,
    /// `false` if the first event is a snapshot.
    pub(super) has_resumed: bool,
}
