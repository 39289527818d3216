//! Exchanges only the records in which two views differ; see [`mingle_wire::differences`].
//!
//! Each step is an exchange of its own. The listener keeps nothing between two steps, and the dialer
//! only the depth that it has asked about.
//!
//! Sums cover live members alone. A node never learns of members that were gone before it joined,
//! so sums over those would differ until they are reaped. The only news about a dead member is that
//! it has left, and each side asks for that with a list of its dead members.

use std::net::SocketAddr;

use mingle_wire::differences::{BUCKETS, Differences, MAX_DEAD, MAX_DEPTH, Ranges, Step};
use mingle_wire::{PushPull, State, Versions};

use super::Node;
use super::exchanges::Purpose;
use super::writing::Intent;
use crate::members::{MemberKey, Slot};
use crate::{Content, Counter, ExchangeId, Hearsay};

/// The version of the second dialect that has differences, and short pings and acks.
const DIALECT: u8 = 2;
/// The records of this many members are about as long as the sums of a range.
const FEW: usize = 6;

/// The part of a view that one step sends.
#[derive(Clone, Debug)]
pub(super) struct Excerpt {
    pub(super) head: Differences,
    /// The positions of the members that the peer has listed as dead, in ascending order.
    dead_there: Vec<u32>,
}

impl Excerpt {
    fn new(head: Differences, mut dead_there: Vec<u32>) -> Self {
        dead_there.sort_unstable();
        Self { head, dead_there }
    }

    /// Returns whether the step is about this member.
    pub(super) fn covers(&self, slot: &Slot) -> bool {
        self.head.step == Step::Records && self.head.ranges.contains(slot.place())
            || slot.state == State::Left && self.dead_there.binary_search(&slot.place()).is_ok()
    }
}

/// A step that this node is about to dial.
#[derive(Clone, Debug)]
pub(super) struct Request {
    action: Action,
    ranges: Ranges,
    dead_there: Vec<u32>,
}

/// The ways to reconcile ranges in which the views may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Compare,
    SendRecords,
}

impl Action {
    /// Chooses the way that costs least in a cluster of this size, or `None` if whole views do.
    fn for_ranges(ranges: &Ranges, members: usize) -> Option<Self> {
        let each = members / ranges.possible();
        let is_most = ranges.len() > ranges.possible() / 2;
        // A few hundred differences touch most buckets of a large cluster, and are still worth
        // finding.
        let is_small = each <= if ranges.depth() == 0 { FEW } else { BUCKETS };
        if is_most && is_small {
            None
        } else if each <= FEW || ranges.depth() == MAX_DEPTH || ranges.is_empty() {
            Some(Self::SendRecords)
        } else {
            Some(Self::Compare)
        }
    }
}

impl Node {
    /// Returns whether this node and one with these versions use differences and short pings.
    pub(super) fn is_brief_with(&self, theirs: Versions) -> bool {
        theirs.dialect() >= Some(DIALECT) && self.shares_views_with(theirs)
    }

    /// Begins to exchange views with a member, by their differences if it understands those.
    pub(super) fn exchange_views(&mut self, with: MemberKey) -> Option<ExchangeId> {
        let profile = &self.members.get(with).profile;
        let to = profile.address().socket_addr();
        // Under other rules a dead record changes a gone member, and sums do not cover those.
        if self.is_brief_with(profile.versions()) && self.config.rules.hearsay == Hearsay::Asked {
            self.request_ranges(to, Ranges::all(), Vec::new())
        } else {
            self.exchange_whole_views(to)
        }
    }

    pub(super) fn exchange_whole_views(&mut self, to: SocketAddr) -> Option<ExchangeId> {
        let exchange = self.open(Purpose::PushPull { with: to })?;
        self.intents.push_back(Intent::PushPull { exchange, to, join: false });
        Some(exchange)
    }

    fn request_ranges(
        &mut self,
        to: SocketAddr,
        ranges: Ranges,
        dead_there: Vec<u32>,
    ) -> Option<ExchangeId> {
        let Some(action) = Action::for_ranges(&ranges, self.members.live()) else {
            return self.exchange_whole_views(to);
        };
        let exchange = self.open(match action {
            Action::Compare => Purpose::Sums { with: to, depth: ranges.depth() },
            Action::SendRecords => Purpose::PushPull { with: to },
        })?;
        let request = Box::new(Request { action, ranges, dead_there });
        self.intents.push_back(Intent::Differences { exchange, to, request });
        Some(exchange)
    }

    /// Writes a step that this node dials.
    pub(super) fn write_request(
        &mut self,
        request: Request,
        expected: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Content {
        let Request { action, ranges, dead_there } = request;
        let step = match action {
            Action::Compare => Step::Compare(self.members.sums(&ranges)),
            Action::SendRecords => Step::Records,
        };
        let mut head = Differences::new(step, ranges, Vec::new());
        head.dead = self.dead_to_list(&head);
        let content = content_of(&head);
        self.write_view(false, expected, None, Some(&Excerpt::new(head, dead_there)), out);
        content
    }

    /// Answers a view that a peer has sent, whole or as a step of an exchange of differences.
    pub(super) fn on_view_request(
        &mut self,
        exchange: ExchangeId,
        from: SocketAddr,
        view: &PushPull<'_>,
    ) {
        match view.differences().filter(|_| !view.join) {
            None => self.answer_view(exchange, from, view),
            Some(Ok(request)) => self.answer_step(exchange, from, view, request),
            Some(Err(reason)) => self.counters.refuse(reason),
        }
    }

    fn answer_step(
        &mut self,
        exchange: ExchangeId,
        from: SocketAddr,
        view: &PushPull<'_>,
        request: Differences,
    ) {
        let (step, ranges) = match &request.step {
            Step::Compare(theirs) => {
                let ours = self.members.sums(&request.ranges);
                (Step::Differ, request.ranges.differing(&ours, theirs).unwrap_or_else(Ranges::all))
            }
            Step::Records => (Step::Records, request.ranges.clone()),
            Step::Differ => return self.counters.count(Counter::ExchangesRefused),
        };
        self.counters.count(Counter::PushPullsReceived);
        let head = Differences::new(step, ranges, self.dead_to_list(&request));
        let (mut message, content) = (Vec::new(), content_of(&request));
        let excerpt = Excerpt::new(head, request.dead);
        self.write_view(false, None, Some(view), Some(&excerpt), &mut message);
        self.intents.push_back(Intent::Reply { exchange, message, content });
        self.merge_view(from, view, None);
    }

    /// Returns the positions of dead members for the first step and its answer.
    fn dead_to_list(&mut self, request: &Differences) -> Vec<u32> {
        if !request.is_first() {
            return Vec::new();
        }
        let dead = self.members.pick_many_dead(&mut self.rng, MAX_DEAD);
        dead.map(Slot::place).collect()
    }

    /// Handles the answer to our sums of this depth, and takes the next step.
    pub(super) fn on_sums_answer(
        &mut self,
        exchange: ExchangeId,
        with: SocketAddr,
        depth: u8,
        view: &PushPull<'_>,
    ) {
        let answer = match view.differences().transpose() {
            Ok(answer) => answer,
            Err(reason) => return self.counters.refuse(reason),
        };
        let next = match answer {
            _ if self.incompatible(view).is_some() => None,
            // Each step goes one level deeper, so that a peer cannot keep us dialling.
            Some(Differences { step: Step::Differ, ranges, dead, .. })
                if ranges.depth() == depth + 1 =>
            {
                let has_work = !ranges.is_empty() || self.has_goodbye_of(&dead);
                if has_work { self.request_ranges(with, ranges, dead) } else { None }
            }
            // Too many buckets differ, or the peer has restarted with an older version.
            Some(_) | None => self.exchange_whole_views(with),
        };
        if let Some(next) = next {
            self.continue_comparison(exchange, next);
        }
        self.on_view_answer(exchange, Purpose::PushPull { with }, view);
    }

    /// Returns whether a member at one of these positions has left.
    fn has_goodbye_of(&self, dead_there: &[u32]) -> bool {
        let has_left = |slot: &&Slot| slot.state == State::Left;
        !dead_there.is_empty()
            && self.members.iter().filter(has_left).any(|slot| dead_there.contains(&slot.place()))
    }
}

/// Returns the content of a request and of its answer. The application's state travels with the
/// first step, which is the only one if the views are equal.
const fn content_of(request: &Differences) -> Content {
    if request.is_first() { Content::PushPull { join: false } } else { Content::Whole }
}
