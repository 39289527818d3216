//! Merges views of peers. Large ones are merged in pieces, so that timers and packets are handled
//! in between.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::memberlist::Records;
use mingle_wire::{DecodeError, Incarnation, NodeState, PushPull};
use serde::{Deserialize, Serialize};

use super::Node;
use super::exchanges::{Others, Purpose};
use super::joining::PER_PACKET;
use crate::timers::Timer;
use crate::{Counter, Done, Event, ExchangeId, Gossip, RequestError, Via};

/// The number of records in a piece. Merging it takes about a millisecond.
const PIECE_RECORDS: u32 = 2048;
/// The time between two pieces, which is free for other work on the same thread.
const PAUSE: Duration = Duration::from_millis(1);
/// The maximum number of waiting views. Further ones are merged at once.
const MAX_VIEWS: usize = 4;

/// A view that has not been merged completely.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PendingView {
    from: SocketAddr,
    join: bool,
    records: Records,
    user_state: Vec<u8>,
    /// The number of live members so far.
    live: u32,
    own: Option<OwnExchange>,
}

/// An exchange that we dialled, with our state before its answer was merged.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct OwnExchange {
    exchange: ExchangeId,
    purpose: Purpose,
    others: Others,
    /// The number of live members that we knew.
    known: usize,
    /// Our own incarnation.
    incarnation: Incarnation,
}

impl OwnExchange {
    const fn is_first(self) -> bool {
        self.known == 0
    }
}

/// The beginning of the state that Serf adds to a push/pull.
const SERF_STATE: &[u8] = b"\x02\x86\xaaEventLTime";

impl Node {
    /// Handles a view that answers an exchange of ours.
    pub(super) fn on_view_answer(
        &mut self,
        exchange: ExchangeId,
        purpose: Purpose,
        view: &PushPull<'_>,
    ) {
        self.counters.count(Counter::PushPullsReceived);
        let (with, others) = match purpose {
            Purpose::Join { to, .. } | Purpose::Reconnect { to, .. } => (to, self.others_in(view)),
            Purpose::PushPull { with } => (with, Others::Some),
            Purpose::Ping { .. }
            | Purpose::Inquiry { .. }
            | Purpose::Goodbye { .. }
            | Purpose::Path { .. }
            | Purpose::Compared { .. }
            | Purpose::Sums { .. }
            | Purpose::User { .. } => return,
        };
        let (known, incarnation) = (self.members.live_others(), self.local_incarnation());
        let own = OwnExchange { exchange, purpose, others, known, incarnation };
        if others == Others::Nobody {
            return self.finish_exchange(own, Err(RequestError::Ourselves { to: with }));
        }
        self.merge_view(with, view, Some(own));
    }

    /// Merges the view of a peer (memberlist's `mergeState`), or queues it if it is large.
    pub(super) fn merge_view(
        &mut self,
        from: SocketAddr,
        view: &PushPull<'_>,
        own: Option<OwnExchange>,
    ) {
        if let Some(node) = self.incompatible(view) {
            self.counters.count(Counter::PushPullsIncompatible);
            if let Some(own) = own {
                self.finish_exchange(own, Err(RequestError::Versions { node }));
            }
            return;
        }
        let in_pieces = view.nodes > PIECE_RECORDS;
        if in_pieces && self.views.len() < MAX_VIEWS {
            let (records, user_state) = (view.to_records(), view.user_state.to_vec());
            let join = view.join;
            self.views.push_back(PendingView { from, join, records, user_state, live: 0, own });
            self.timers.set(Timer::View, self.now + PAUSE);
            return;
        }
        // Gossip about a few members is cheap, and tells other clusters that this node joins too.
        let is_first = own.is_some_and(OwnExchange::is_first)
            && view.nodes as usize > PER_PACKET
            && self.config.rules.gossip == Gossip::Adaptive;
        let mut live = 0;
        for record in view.records() {
            live += self.merge_record(from, record, is_first);
        }
        self.emit_user_state(from, view.join, view.user_state.to_vec());
        self.on_view_merged(from, live, own);
    }

    /// Merges the next piece of the first queued view.
    pub(super) fn merge_piece(&mut self) {
        let Some(mut view) = self.views.pop_front() else { return };
        let is_first = view.own.is_some_and(OwnExchange::is_first);
        let mut is_over = false;
        for _ in 0..PIECE_RECORDS {
            let Some(record) = view.records.next_record() else {
                is_over = true;
                break;
            };
            view.live += self.merge_record(view.from, record, is_first);
        }
        if is_over {
            self.emit_user_state(view.from, view.join, view.user_state);
            self.on_view_merged(view.from, view.live, view.own);
        } else {
            self.views.push_front(view);
        }
        if !self.views.is_empty() {
            self.timers.set(Timer::View, self.now + PAUSE);
        }
    }

    /// Merges one record, and returns the number of live members in it.
    ///
    /// The cluster knows all that a new node learns from its first view, so that is not gossiped.
    /// With 100,000 members it would take half an hour, in which real news has to wait.
    fn merge_record(
        &mut self,
        from: SocketAddr,
        record: Result<NodeState<'_>, DecodeError>,
        is_first: bool,
    ) -> u32 {
        match record {
            Ok(record) => {
                let name = record.alive.node;
                let is_old_news = is_first && self.members.find(name).is_none();
                self.apply_record(&record, Via::Stream(from));
                if is_old_news && let Some(key) = self.members.find(name) {
                    self.broadcasts.remove(key);
                }
                record.state.is_live().into()
            }
            Err(reason) => {
                self.counters.count(Counter::RecordsRefused);
                self.counters.refuse(reason);
                0
            }
        }
    }

    fn emit_user_state(&mut self, from: SocketAddr, join: bool, state: Vec<u8>) {
        if !state.is_empty() {
            // Nodes send Serf's state only while its agents are members, and those prevent skipping.
            self.user_states |= !state.starts_with(SERF_STATE);
            self.emit(Event::UserState { from, join, state });
        }
    }

    /// Completes a merged view. If we asked for it and had to refute something in it, the peer gets
    /// the refutation directly.
    fn on_view_merged(&mut self, from: SocketAddr, live: u32, own: Option<OwnExchange>) {
        let Some(own) = own else { return };
        self.show_refutation(from, own.incarnation);
        self.finish_exchange(own, Ok(live));
    }

    fn finish_exchange(&mut self, own: OwnExchange, taken: Result<u32, RequestError>) {
        let OwnExchange { exchange, purpose, others, known, .. } = own;
        match purpose {
            Purpose::Join { request, to } => {
                let result = self.on_joined(to, others, known, taken);
                if result.is_ok() {
                    self.cut_rest_short();
                }
                self.complete(request, result);
            }
            Purpose::Reconnect { to, sought } => {
                let result = self.on_joined(to, others, known, taken);
                self.on_reconnected(to, sought, result);
            }
            // An incompatible view is counted, and no caller waits for a result.
            Purpose::PushPull { .. } => self.on_exchanged(exchange, known),
            Purpose::Ping { .. }
            | Purpose::Inquiry { .. }
            | Purpose::Goodbye { .. }
            | Purpose::Path { .. }
            | Purpose::Compared { .. }
            | Purpose::Sums { .. }
            | Purpose::User { .. } => {}
        }
    }

    fn on_joined(
        &mut self,
        to: SocketAddr,
        others: Others,
        known: usize,
        taken: Result<u32, RequestError>,
    ) -> Result<Done, RequestError> {
        let members = taken?;
        if others == Others::SameName {
            let name = self.members.local().profile.name().into();
            return Err(RequestError::Namesake { to, name });
        }
        if others == Others::Gone {
            // Recordings include this text, so it must not change.
            let text = "nobody lives there but this node".to_owned();
            return Err(RequestError::Remote { to, text });
        }
        self.start_comparison(to, known);
        Ok(Done::Joined { members })
    }
}
