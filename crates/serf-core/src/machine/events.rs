//! User events: stamps this node's, passes on those in Serf's gossip, and lets each reach the application once.
//!
//! An event of a mingle node can arrive twice: from its sender, and through Serf's gossip. The copy in the
//! gossip has a mark, and waits for the other one, because that has the sender and the order. Agents drop
//! the mark in push/pulls, so of those two forms the first one counts.

use std::sync::Arc;
use std::time::Duration;

use mingle_proto::{Instant, Node};

use super::Serf;
use crate::clock::FAR_FUTURE;
use crate::heard::{Heard, TooLong, UserEvent};
use crate::message::EventMessage;
use crate::window::{Seen, TIMES};

/// The most bytes in an encoded event: the default of Serf's `UserEventSizeLimit`.
const MAX_LENGTH: usize = 512;
/// The pace of events in the gossip. Agents drop those that are [`TIMES`] behind the latest, so an event
/// has five seconds to spread.
const SPACING: Duration = Duration::from_millis(10);
/// The lead that the events of all senders may have over that pace, and the most that is remembered.
const BURST: Duration = Duration::from_millis(640);
const MAX_LEAD: Duration = Duration::from_secs(2);

impl Serf {
    /// Returns how long to wait before the next events for all members, so that agents lose none.
    #[must_use]
    pub fn pause(&self, now: Instant) -> Duration {
        self.paced_until.since(now + BURST)
    }

    /// Calls [`Serf::stamp_event`] with the node's current view, so that the packets are ready at once.
    ///
    /// # Errors
    ///
    /// Fails if the event is too long for the agents.
    pub fn send_event(
        &mut self,
        now: Instant,
        node: &Node,
        event: &mut UserEvent,
        is_for_all: bool,
    ) -> Result<(), TooLong> {
        self.catch_up(now, node);
        let fits = self.stamp_event(now, event, is_for_all);
        self.catch_up(now, node);
        fits
    }

    /// Gives an event of this node its time. If it is for all members, the next [`Serf::advance`] sends it
    /// to the agents. Pass it to [`Serf::accept_event`] of each mingle member, and of this node too.
    ///
    /// # Errors
    ///
    /// Fails if it is too long for the agents. It has its time even then.
    pub fn stamp_event(
        &mut self,
        now: Instant,
        event: &mut UserEvent,
        is_for_all: bool,
    ) -> Result<(), TooLong> {
        let is_for_agents = self.has_agents && is_for_all;
        event.time = self.events.clock.time();
        let unmarked = || EventMessage { is_marked: false, ..event.message() }.encode().len();
        let fits = if is_for_agents { TooLong::check(unmarked(), MAX_LENGTH) } else { Ok(()) };
        event.is_gossiped = is_for_agents && fits.is_ok();
        if event.is_gossiped {
            self.gossip(now, event.message());
        } else {
            event.time = self.events.tick_aside(now, self.has_agents);
        }
        fits
    }

    /// Calls [`Serf::accept_event`] with the node's current view, so that the packets are ready at once.
    pub fn take_event(&mut self, now: Instant, node: &Node, event: UserEvent) {
        self.catch_up(now, node);
        self.accept_event(now, event);
        self.catch_up(now, node);
    }

    /// Handles an event that a mingle member has sent to this node directly. If it is in Serf's gossip too,
    /// the next [`Serf::advance`] passes it on.
    pub fn accept_event(&mut self, now: Instant, mut event: UserEvent) {
        event.is_gossiped &= event.time < FAR_FUTURE && event.payload.len() <= MAX_LENGTH;
        if event.is_gossiped {
            self.has_received = true;
            self.gossip(now, event.message());
            self.gossiped.cancel(&event);
            if self.events.set_run(event.time, event.message().identity(), false) {
                return;
            }
        } else if !self.has_agents && event.time < FAR_FUTURE {
            self.events.clock.witness(event.time);
        }
        self.deliver(now, event);
    }

    fn gossip(&mut self, now: Instant, event: EventMessage<'_>) {
        if self.note_event(now, event) == Seen::Never {
            self.unaddressed.push(event.encode());
        }
    }

    /// Handles an event in Serf's gossip.
    pub(super) fn on_event(
        &mut self,
        now: Instant,
        node: &Node,
        event: EventMessage<'_>,
        payload: &[u8],
    ) {
        match self.note_event(now, event) {
            Seen::Never => {
                self.pass_on(now, node, payload);
                if self.resumed.is_some_and(|run| event.time <= run.event) {
                    return;
                }
                if event.is_marked && event.name.len() + event.payload.len() <= MAX_LENGTH {
                    self.gossiped.hold(now, received(event));
                    self.deliver_overdue(now);
                } else {
                    self.deliver_without_sender(now, received(event));
                }
            }
            Seen::Before => {}
            Seen::Perhaps => self.counters.untimely += 1,
        }
    }

    /// Handles the events of a push/pull, and the time of the peer's next one. Those before `first` are
    /// from before this node's time.
    pub(super) fn merge_events(
        &mut self,
        now: Instant,
        events: &[EventMessage<'_>],
        [first, next]: [u64; 2],
    ) {
        let known = self.events.clock.time().max(first);
        let forgotten = next.saturating_sub(TIMES).saturating_sub(known);
        if forgotten > 0 && !events.is_empty() {
            self.counters.events_missed = self.counters.events_missed.saturating_add(forgotten);
            self.heard.push_back(Heard::Missed(forgotten));
        }
        for &event in events {
            if self.note_event(now, event) == Seen::Never && event.time >= first {
                self.deliver_without_sender(now, received(event));
            }
        }
    }

    fn note_event(&mut self, now: Instant, event: EventMessage<'_>) -> Seen {
        let seen =
            self.events.note(event.time, event.identity(), event.name.len() + event.payload.len());
        if seen == Seen::Never {
            self.paced_until = (self.paced_until.max(now) + SPACING).min(now + MAX_LEAD);
        }
        seen
    }

    pub(super) fn deliver_overdue(&mut self, now: Instant) {
        while let Some(event) = self.gossiped.overdue(now) {
            self.deliver_without_sender(now, event);
        }
    }

    fn deliver_without_sender(&mut self, now: Instant, event: UserEvent) {
        self.events.set_run(event.time, event.message().identity(), true);
        self.deliver(now, event);
    }

    fn deliver(&mut self, now: Instant, event: UserEvent) {
        if !event.may_coalesce {
            return self.run(event);
        }
        self.coalescer.hold(now, event);
        self.release_if_due(now);
    }

    pub(super) fn release_if_due(&mut self, now: Instant) {
        if self.coalescer.due().is_some_and(|due| due <= now) {
            self.release_events();
        }
    }

    /// Passes on the events that wait to be coalesced. Call it before the application stops.
    pub fn release_events(&mut self) {
        self.coalescer.release().into_iter().for_each(|event| self.run(event));
    }

    fn run(&mut self, event: UserEvent) {
        if event.is_gossiped {
            self.run.event = self.run.event.max(event.time);
        }
        self.heard.push_back(Heard::Event(Arc::new(event)));
    }
}

fn received(EventMessage { time, name, payload, may_coalesce, .. }: EventMessage<'_>) -> UserEvent {
    let event = UserEvent::new(String::from_utf8_lossy(name), payload);
    UserEvent { time, may_coalesce, is_gossiped: true, ..event }
}
