//! An exchange of differences ends in the same views as an exchange of whole views.
//!
//! When the first step of an exchange arrives, copies of both nodes carry it out to its end, and
//! other copies exchange their whole views. Nothing else happens to the copies meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use mingle_proto::{Counter, ExchangeId, Input, Instant, Member, Node, Output, Room};
use mingle_wire::differences::{self, Step};
use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{Message, StreamMessage, memberlist};

use super::results::{Checker, Results};

/// The exchanges of differences whose first step is under way.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// The exchange that the node has dialled last.
    dialled: Option<ExchangeId>,
    /// The first step that the node has written in this step.
    written: Option<View>,
    /// The latest first step of each address, and its node at that time.
    begun: BTreeMap<SocketAddr, (View, Twin)>,
    /// The first step that the node handles in this step.
    arrived: Option<(View, Twin)>,
}

/// A push/pull, and the exchange that it belongs to.
#[derive(Clone, Debug)]
struct View {
    exchange: ExchangeId,
    body: Vec<u8>,
}

/// A copy of a node, whose clock stands still.
#[derive(Clone, Debug)]
struct Twin {
    node: Node,
    now: Instant,
    /// The members that it has pinged with an accusation, because a view lists them as down.
    doubted: BTreeSet<String>,
}

impl Differences {
    pub(super) fn dialled(&mut self, exchange: ExchangeId) {
        self.dialled = Some(exchange);
    }

    pub(super) fn sent_message(&mut self, body: &[u8]) {
        if let Some(exchange) = self.dialled.take()
            && step_of(body).is_some_and(|step| step.is_first())
        {
            self.written = Some(View { exchange, body: body.to_vec() });
        }
    }

    pub(super) fn before(&mut self, input: &Input<'_>) {
        if let Input::Exchange { from, body, .. } = *input
            && self.begun.get(&from).is_some_and(|(view, _)| view.body == body)
        {
            self.arrived = self.begun.remove(&from);
        }
    }

    pub(super) fn handled(&mut self, results: &mut Results, shown: Instant, node: &Node) {
        let twin = || Twin { node: node.clone(), now: shown, doubted: BTreeSet::new() };
        if let Some((first, dialer)) = self.arrived.take() {
            compare(results, first, &[dialer, twin()]);
        }
        if let Some(first) = self.written.take() {
            let dialer = twin();
            self.begun.insert(dialer.address(), (first, dialer));
        }
    }
}

/// Returns the step of an exchange of differences that a stream message has.
pub(super) fn step_of(body: &[u8]) -> Option<differences::Differences> {
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else { return None };
    view.differences()?.ok()
}

fn compare(results: &mut Results, first: View, pair: &[Twin; 2]) {
    let (mut whole, mut partial) = (pair.clone(), pair.clone());
    // An answer without a step, as older nodes give it, makes the dialer send its whole view.
    let mut empty = Vec::new();
    PushPullWriter::new(&mut empty, false, 0).finish();
    let view = whole[0].handle(Input::ExchangeMessage { exchange: first.exchange, body: &empty });
    let Some(view) = view.filter(|view| step_of(&view.body).is_none()) else {
        return results.check(Checker::Differences, false, || {
            format!("{} sends no whole view to a peer that knows no steps", pair[0].address())
        });
    };
    converse(&mut whole, view);
    converse(&mut partial, first);
    if pair.iter().zip(&whole).any(|(before, after)| has_hit_limit(&before.node, &after.node)) {
        return;
    }
    for (whole, partial) in whole.iter().zip(&partial) {
        let (expected, found) = (whole.beliefs(), partial.beliefs());
        results.check(Checker::Differences, expected == found, || {
            let name = whole.node.local().name().to_owned();
            let (lacks, has) = (expected.difference(&found), found.difference(&expected));
            format!(
                "after an exchange of differences {name} has {:?}; whole views give it {:?}",
                has.collect::<Vec<_>>(),
                lacks.collect::<Vec<_>>()
            )
        });
    }
}

/// Returns whether a node had no room for all of a whole view, which then has no single result.
fn has_hit_limit(before: &Node, after: &Node) -> bool {
    let limits = [
        Counter::ReapedEarly,
        Counter::MembersRefused,
        Counter::InquiriesRefused,
        Counter::TombstonesDropped,
    ];
    limits.iter().any(|&limit| before.counters().get(limit) != after.counters().get(limit))
}

/// Passes views between a dialer and a listener until the listener has sent its records.
fn converse([dialer, listener]: &mut [Twin; 2], first: View) {
    let mut next = Some(first);
    while let Some(View { exchange, body }) = next.take() {
        let (theirs, from) = (ExchangeId::Theirs(u64::MAX), dialer.address());
        let answer = listener.handle(Input::Exchange { exchange: theirs, from, body: &body });
        let Some(View { body, .. }) = answer else { return };
        let goes_on = step_of(&body).is_some_and(|answer| answer.step == Step::Differ);
        next = dialer.handle(Input::ExchangeMessage { exchange, body: &body }).filter(|_| goes_on);
    }
}

impl Twin {
    fn address(&self) -> SocketAddr {
        self.node.local().address().socket_addr()
    }

    /// Handles an input, and returns the first view that the node writes.
    fn handle(&mut self, input: Input<'_>) -> Option<View> {
        self.node.handle(self.now, input);
        let (mut body, mut first) = (Vec::new(), None);
        while let Some(output) = self.node.poll_output(Room::of_packet(Room::LEAST), &mut body) {
            match output {
                Output::Dial { exchange, .. } | Output::Reply { exchange, .. } => {
                    if let Ok(StreamMessage::PushPull(_)) = memberlist::decode_stream(&body) {
                        first.get_or_insert_with(|| View { exchange, body: body.clone() });
                    }
                }
                Output::Packet { .. } => self.doubted.extend(accused_in_ping(&body)),
                Output::Close { .. } | Output::Event(_) => {}
            }
        }
        first
    }

    /// Describes each member. Only the state counts for those that are gone, because whole views do
    /// not bring their incarnations together either.
    fn beliefs(&self) -> BTreeSet<String> {
        let describe = |member: Member| {
            let (name, state) = (member.name(), member.state);
            if !state.is_live() {
                return format!("{name} {state}");
            }
            let (address, versions, meta) = (member.address(), member.versions(), member.meta());
            let doubt = if self.doubted.contains(name) { ", pinged as a suspect" } else { "" };
            format!(
                "{name} {state} {} at {address} {versions:?} {meta:?}{doubt}",
                member.incarnation
            )
        };
        self.node.members().map(describe).collect()
    }
}

/// Returns the target of a ping that comes with an accusation of it.
fn accused_in_ping(body: &[u8]) -> Option<String> {
    let mut messages = memberlist::messages(body).flatten();
    match (messages.next()?, messages.next()?) {
        (Message::Ping(ping), Message::Suspect(claim)) if claim.node == ping.node => {
            Some(claim.node.to_owned())
        }
        _ => None,
    }
}
