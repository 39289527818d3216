//! A view on a stream is complete, and a reply shows the view before the merge. A peer can only
//! learn what the view contains, so a missing record leaves the two nodes in disagreement.

use std::collections::BTreeSet;

use mingle_proto::{Config, Goodbyes, Input, Instant, Member};
use mingle_wire::differences::{Differences, Step};
use mingle_wire::native::Part;
use mingle_wire::{Capabilities, NodeState, State, StreamMessage, memberlist};

use super::differences::step_of;
use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::views::View;
use crate::observers::Turn;

/// The views that a node writes to streams in this step.
///
/// Each view includes the node itself, unless it rests. Members that died or left more than
/// `gossip_to_the_dead_time` ago are included only in replies, and only if the received view lists
/// them as alive. In addition, a view has the goodbyes of mingle nodes, unless it is a reply to a view
/// without another live member.
///
/// A step of an exchange of differences has the node itself, and those of these members that the
/// step is about.
#[derive(Debug, Default)]
pub(super) struct Shown {
    turn: Option<Turn>,
    views: Vec<(Turn, Vec<u8>)>,
    /// The live members of the received view to which the node replies.
    received_live: BTreeSet<NameId>,
    /// The step of an exchange of differences that the node has received.
    received_step: Option<Differences>,
}

impl Shown {
    /// Records the live members of a received view.
    pub(super) fn before(&mut self, names: &mut Names, input: &Input<'_>) {
        self.received_live.clear();
        self.received_step = match input {
            Input::Exchange { body, .. } | Input::ExchangeMessage { body, .. } => step_of(body),
            _ => None,
        };
        let Input::Exchange { body, .. } = input else { return };
        let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else { return };
        let live = view.records().flatten().filter(|record| record.state.is_live());
        self.received_live = live.map(|record| names.id(record.alive.node)).collect();
    }

    /// Records what the node does with an exchange. Its message follows.
    pub(super) fn turn(&mut self, turn: Turn) {
        self.turn = Some(turn);
    }

    pub(super) fn sent_message(&mut self, message: &StreamMessage<'_>, body: &[u8]) {
        let Some(turn) = self.turn.take() else { return };
        if let StreamMessage::PushPull(_) = message {
            self.views.push((turn, body.to_vec()));
        }
    }

    /// Checks the views of this step. All events of the step must have been applied to `view`, and
    /// [`View::handled`] must not have been called yet, because it forgets the beliefs before the
    /// step.
    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        config: &Config,
        view: &View,
        (shown, [was_resting, is_resting]): (Instant, [bool; 2]),
    ) {
        for (turn, body) in std::mem::take(&mut self.views) {
            let is_out = if turn == Turn::Reply { was_resting } else { is_resting };
            // The request decides what a reply must have, whatever the reply says about itself.
            let step =
                if turn == Turn::Reply { self.received_step.clone() } else { step_of(&body) };
            let believed = |id| {
                let member = if turn == Turn::Reply { view.before(id) } else { view.get(id) };
                let is_covered =
                    |it: &&Member| step.as_ref().is_none_or(|by| self.covers(turn, by, it));
                member.filter(|member| if id == view.me() { !is_out } else { is_covered(member) })
            };
            let recent = config.gossip_to_the_dead_time;
            let is_expected = |id: NameId, member: &Member| {
                id == view.me()
                    || member.state.is_live()
                    || shown.since(member.since) <= recent
                    || turn == Turn::Reply && self.received_live.contains(&id)
            };
            let has_goodbyes = config.rules.goodbyes == Goodbyes::Receipted
                && (turn != Turn::Reply
                    || step.is_some()
                    || self.received_live.iter().any(|&id| id != view.me()));
            let is_goodbye = |member: &Member| {
                has_goodbyes
                    && member.state == State::Left
                    && Capabilities::of(member.versions()).mingle
            };
            let expected = |id| believed(id).filter(|it| is_expected(id, it) || is_goodbye(it));
            let missing = compare(results, names, view.ids(), turn, &body, expected);
            let goodbyes = view.ids().filter_map(believed).filter(|it| is_goodbye(it)).count();
            let is_whole = missing.len() <= goodbyes.saturating_sub(MAX_GOODBYES)
                && missing.iter().all(|&id| believed(id).is_some_and(|it| !is_expected(id, it)));
            results.check(Checker::Shown, is_whole, || {
                let missing: Vec<_> = missing.iter().map(|&id| names.name(id)).collect();
                format!("the view of a {turn:?} lacks {missing:?}")
            });
        }
    }

    /// Returns whether a step is about this member: it is in the ranges whose records are exchanged,
    /// or it has left and the peer has listed it as dead.
    fn covers(&self, turn: Turn, step: &Differences, member: &Member) -> bool {
        let place = Part::place_of(member.name());
        let responds = turn == Turn::Reply || !step.is_first();
        let received = self.received_step.as_ref().filter(|_| responds);
        step.step == Step::Records && step.ranges.contains(place)
            || member.state == State::Left && received.is_some_and(|it| it.dead.contains(&place))
    }
}

/// The number of goodbyes beyond which a view may have only a part of them.
const MAX_GOODBYES: usize = 256;

/// Checks that each record of a view is expected once and equals the belief. Returns the expected
/// members that have no record.
fn compare<'m>(
    results: &mut Results,
    names: &mut Names,
    ids: impl Iterator<Item = NameId>,
    turn: Turn,
    body: &[u8],
    expected: impl Fn(NameId) -> Option<&'m Member>,
) -> BTreeSet<NameId> {
    let Ok(StreamMessage::PushPull(shown)) = memberlist::decode_stream(body) else {
        return BTreeSet::new();
    };
    let mut missing: BTreeSet<NameId> = ids.filter(|&id| expected(id).is_some()).collect();
    for record in shown.records() {
        let holds = record.as_ref().is_ok_and(|record| {
            let id = names.id(record.alive.node);
            missing.remove(&id) && expected(id).is_some_and(|member| shows(record, member))
        });
        results.check(Checker::Shown, holds, || {
            format!("the view of a {turn:?} has {record:?}, which is wrong or a duplicate")
        });
    }
    missing
}

fn shows(record: &NodeState<'_>, member: &Member) -> bool {
    let NodeState { state, alive } = record;
    *state == member.state
        && alive.incarnation == member.incarnation
        && alive.address == member.address()
        && alive.versions == member.versions()
        && alive.meta == member.meta()
}
