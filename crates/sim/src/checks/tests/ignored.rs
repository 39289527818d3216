//! Tests of the checker of departures.

use mingle_wire::{Dead, State};

use super::altered::check;
use super::untrue::taken_in;
use super::*;

/// Adds a dead claim about a live member to a packet that changed nothing. The claim is a goodbye
/// unless it comes `from` another member.
fn add_claim(calls: &mut [Call], from: Option<&str>) {
    let other = |node: &Node| {
        node.members().find(|it| it.state == State::Alive && it.name() != node.local().name())
    };
    let is_packet = |what: &What| matches!(what, What::Packet { .. });
    let at = taken_in(calls, is_packet, |node| other(node).is_some());
    let What::Handled { node, .. } = &calls[at + 1].what else { unreachable!() };
    let member = other(node).unwrap();
    let (incarnation, node) = (member.incarnation, member.name());
    let mut claim = Vec::new();
    Message::Dead(Dead { incarnation, node, from: from.unwrap_or(node) }).encode(&mut claim);
    let What::Packet { body, .. } = &mut calls[at].what else { unreachable!() };
    memberlist::append_part(body, &claim);
}

#[test]
fn goodbyes_and_verdicts_that_a_node_ignores_are_found() {
    check(
        Checker::Departures,
        &[
            ("a goodbye", |calls| add_claim(calls, None)),
            ("a verdict", |calls| add_claim(calls, Some("stranger"))),
        ],
    );
}
