//! Converts a received view into claims (memberlist's `mergeState`), so that checkers treat views
//! and packets alike.

use mingle_proto::{ExchangeId, Input};
use mingle_wire::{Dead, Message, NodeState, PushPull, State, StreamMessage, Suspect, memberlist};

/// Calls `take` for each record of a received view, with the claim that has the same effect. `me`
/// is the node's own name.
pub(super) fn for_each(me: &str, input: &Input<'_>, mut take: impl FnMut(&Message<'_>)) {
    let (body, is_answer) = match *input {
        Input::Exchange { body, .. } => (body, false),
        Input::ExchangeMessage { exchange: ExchangeId::Ours(_), body } => (body, true),
        _ => return,
    };
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else { return };
    // A node takes a reply without other live members for its own view, and ignores it.
    if is_answer && view.differences().is_none() && !has_others(me, &view) {
        return;
    }
    for NodeState { state, alive } in view.records().flatten() {
        let (incarnation, node) = (alive.incarnation, alive.node);
        take(&match state {
            State::Alive => Message::Alive(alive),
            State::Dead if node == me => Message::Dead(Dead { incarnation, node, from: "a peer" }),
            State::Suspect | State::Dead => {
                Message::Suspect(Suspect { incarnation, node, from: me })
            }
            State::Left => Message::Dead(Dead { incarnation, node, from: node }),
        });
    }
}

fn has_others(me: &str, view: &PushPull<'_>) -> bool {
    view.records().flatten().any(|record| record.state.is_live() && record.alive.node != me)
}
