//! Reconstructs the state of every node from its inputs, packets and events, and passes each step
//! to the checkers for small worlds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{
    Change, Config, Event, Evidence, ExchangeId, Input, Instant, Lateness, Member, Node,
};
use mingle_wire::{Message, Opinion, SECOND_DIALECT, StreamMessage, memberlist};

use super::answers::Answers;
use super::corrections::Corrections;
use super::deadlines::Deadlines;
use super::departures::Departures;
use super::fingerprints::Fingerprints;
use super::gossip::Gossip;
use super::health::Delays;
use super::inquiries::{Acked, Inquiries};
use super::lags::WORTH_NOTING;
use super::links::Links;
use super::names::{NameId, Names};
use super::neighbours::Neighbours;
use super::pings::Pings;
use super::probing::Probing;
use super::refutations::{Myself, Refutations};
use super::rests::Rests;
use super::results::{Checker, Results};
use super::resurrection::Resurrection;
use super::shown::Shown;
use super::silences::Silences;
use super::transmits::{Occasion, Transmits};
use super::verdicts::{Case, Verdicts};
use super::views::View;
use super::{order, packets, view_claims};
use crate::observers::{Sent, Turn};

/// The reconstructed nodes, and the checkers that depend on them.
#[derive(Debug, Default)]
pub(super) struct Shadows {
    names: Names,
    views: Vec<Option<View>>,
    /// The next deadline of each node.
    due: Vec<Option<Instant>>,
    /// The health score of each node after its last step.
    scores: Vec<u32>,
    delays: Delays,
    verdicts: Verdicts,
    refutations: Refutations,
    departures: Departures,
    resurrection: Resurrection,
    fingerprints: Fingerprints,
    transmits: Transmits,
    answers: Answers,
    probing: Probing,
    neighbours: Neighbours,
    deadlines: Deadlines,
    pings: Pings,
    gossip: Gossip,
    inquiries: Inquiries,
    corrections: Corrections,
    links: Links,
    shown: Shown,
    silences: Silences,
    rests: Rests,
    occasion: Occasion,
    /// The member that answered an inquiry on a stream in this step.
    answered_on_stream: Option<Acked>,
    /// The addresses of all processes so far. Packets from other addresses are forged.
    addresses: BTreeSet<SocketAddr>,
    has_forgers: bool,
    /// `true` if most peers are only modelled, so that their claims are not visible.
    has_crowd: bool,
}

/// A node after it has handled an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handled<'a> {
    pub(super) host: u32,
    pub(super) shown: Instant,
    pub(super) is_woken: bool,
    /// The delay with which the node was woken.
    pub(super) lag: Duration,
    /// The node's health score before this step.
    score: u32,
    /// Set while the node has been late repeatedly.
    pub(super) starved_until: Option<Instant>,
    pub(super) node: &'a Node,
}

impl Handled<'_> {
    /// Returns whether the node was so late that missing answers say nothing about other members.
    pub(super) fn doubts_itself(&self) -> bool {
        let config = self.node.config();
        let probe_time = config.probe_interval.saturating_mul(self.score + 1);
        config.rules.lateness == Lateness::DoubtsItself
            && self.lag >= WORTH_NOTING
            && self.lag > config.probe_interval / 4
            && self.lag > probe_time / config.awareness_max_multiplier
    }
}

impl Shadows {
    pub(super) fn new(has_crowd: bool) -> Self {
        Self { has_crowd, ..Self::default() }
    }

    pub(super) fn has_crowd(&self) -> bool {
        self.has_crowd
    }

    /// Expects packets from addresses that belong to no node.
    pub(super) fn expect_forgers(&mut self) {
        self.has_forgers = true;
    }

    pub(super) fn started(&mut self, host: u32, shown: Instant, node: &Node) {
        let local = node.local();
        self.addresses.insert(local.address().socket_addr());
        self.transmits.started(&mut self.names, host, node);
        self.answers.started(host, node);
        self.deadlines.started(host);
        let view = View::of(node, &mut self.names);
        self.probing.started(host, &view, node.config());
        self.neighbours.started(host);
        self.pings.started(host, node);
        self.corrections.started(host, shown);
        self.links.started(host);
        self.delays.started(host);
        self.refutations.started(host);
        self.rests.started(host, node);
        let host = host as usize;
        if self.views.len() <= host {
            self.views.resize_with(host + 1, || None);
            self.due.resize(host + 1, None);
            self.scores.resize(host + 1, 0);
        }
        self.views[host] = Some(view);
        self.due[host] = node.poll_timeout();
        self.scores[host] = node.health();
    }

    /// Returns how late the node was woken in this step.
    fn lag(&self, host: u32, shown: Instant) -> Duration {
        let due = self.due.get(host as usize).copied().flatten();
        due.filter(|_| self.occasion == Occasion::Woken)
            .map_or(Duration::ZERO, |due| shown.since(due))
    }

    pub(super) fn stopped(&mut self, host: u32) {
        if let Some(view) = self.views.get_mut(host as usize) {
            *view = None;
        }
        self.answers.stopped(host);
        self.inquiries.stopped(host);
        self.verdicts.stopped(host);
        self.resurrection.stopped(host);
        self.refutations.stopped(host);
        self.silences.stopped(host);
    }

    pub(super) fn before(&mut self, host: u32, input: &Input<'_>) {
        self.deadlines.before();
        self.corrections.before();
        self.occasion = match input {
            Input::Timeout => Occasion::Woken,
            _ => Occasion::Answering,
        };
        self.answers.before(self.occasion == Occasion::Woken);
        self.shown.before(&mut self.names, input);
        let view = self.views.get(host as usize).and_then(Option::as_ref);
        self.transmits.before(input, view.is_some_and(|view| view.live_others() == 0));
        self.silences.before(host, input);
        if let Input::Packet { from, received, body } = *input {
            return self.packet(host, (from, received), body);
        }
        self.answers.input(host, input);
        if let Input::ExchangeMessage { body, .. } = *input
            && let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(body)
            && let Some(acked) = self.inquiries.acked(host, &Message::Ack(ack))
        {
            self.answered_on_stream = Some(acked);
        }
        let Self { names, views, refutations, resurrection, corrections, inquiries, .. } = self;
        let Some(view) = views.get(host as usize).and_then(Option::as_ref) else { return };
        let Some(me) = Myself::of(view) else { return };
        view_claims::for_each(me.name, input, |message| {
            refutations.received(me, message);
            resurrection.received(names, view, message);
            corrections.received(names, None, message);
            inquiries.received(names, message, false);
        });
    }

    fn packet(&mut self, host: u32, (from, received): (SocketAddr, Instant), body: &[u8]) {
        if let Ok(opinion) = Opinion::decode(body) {
            self.silences.received(&mut self.names, host, opinion);
            return self.rests.received(host, opinion);
        }
        let (is_resting, port_closed) =
            (self.rests.is_resting(host), packets::has_closed_port(body));
        let Self { names, views, answers, pings, deadlines, verdicts, inquiries, .. } = self;
        let Self { refutations, departures, resurrection, corrections, probing, .. } = self;
        let view = views.get(host as usize).and_then(Option::as_ref);
        let me = view.and_then(Myself::of);
        let is_forged = self.has_forgers && !self.addresses.contains(&from);
        let is_native = body.first() == Some(&SECOND_DIALECT);
        let native = is_native.then(|| packets::claim_in(body)).flatten();
        let messages = memberlist::messages(body).filter(|_| !is_native).flatten();
        for (i, message) in messages.chain(native).enumerate() {
            if i == 0 && !is_native {
                if let Some(Acked { about, accuses }) = inquiries.acked(host, &message) {
                    answers.inquiry_answered((host, about), received);
                    if accuses {
                        deadlines.answered(host, about, received);
                    }
                }
                if let Message::Ack(ack) = &message {
                    probing.acked(host, ack.seq);
                }
                answers.packet(host, received, &message);
                pings.packet(names, host, from, (&message, is_resting));
                if let Message::IndirectPing(_) = message {
                    self.occasion = Occasion::Relaying;
                }
            }
            deadlines.received(names, host, &message);
            corrections.received(names, Some(from), &message);
            inquiries.received(names, &message, port_closed);
            if let (Some(view), Some(me)) = (view, me) {
                refutations.received(me, &message);
                // A native packet can be a copy of a broadcast that the node has handled before.
                if !is_native && !memberlist::is_marked_for_another(body, me.name) {
                    departures.received(names, view, &message);
                }
                resurrection.received(names, view, &message);
            }
            if is_forged {
                verdicts.forged(names, &message);
            }
        }
    }

    /// Records the claim in a packet that only mingle nodes understand.
    pub(super) fn sent_native(&mut self, packet: &Sent<'_>) {
        if let Some(message) = packets::claim_in(packet.body) {
            self.verdicts.sent(&mut self.names, &message);
        }
        if let Ok(opinion) = Opinion::decode(packet.body) {
            self.rests.sent_opinion(opinion);
        }
    }

    pub(super) fn sent(&mut self, results: &mut Results, packet: &Sent<'_>) {
        let Self { names, views, verdicts, transmits, answers, probing, .. } = self;
        let Self { pings, gossip, corrections, inquiries, rests, neighbours, .. } = self;
        let view = views.get(packet.host as usize).and_then(Option::as_ref);
        let occasion = self.occasion;
        let messages = memberlist::part_count(packet.body);
        let mut first = None;
        transmits.packet(packet.transmits, packet.body);
        for message in memberlist::messages(packet.body) {
            let message = match message {
                Ok(message) => message,
                Err(why) => return packets::unreadable(results, packet, why),
            };
            if messages == 1 && rests.take_withdrawal(packet.host, &message) {
                return;
            }
            if first.is_none() {
                pings.sent(results, names, packet, &message, occasion);
                gossip.sent(packet.to, &message, occasion);
                corrections.sent(names, packet.to, &message, messages, occasion);
            }
            let first = first.get_or_insert(message);
            verdicts.sent(names, &message);
            rests.sent(packet.host, &message);
            inquiries.sent(names, first, &message);
            transmits.claim(names, &message, first, messages, occasion);
            if occasion != Occasion::Relaying {
                let known = |id| Some(view?.get(id)?.incarnation);
                answers.sent(names, packet.host, &message, known);
                if let Some(view) = view
                    && let Some(ping) = probing.sent(results, names, view, packet.host, &message)
                {
                    neighbours.pinged(results, names, packet.host, ping);
                }
            }
        }
    }

    fn note_answer_on_stream(&mut self, host: u32, shown: Instant) {
        let Some(Acked { about, accuses }) = self.answered_on_stream.take() else { return };
        self.answers.inquiry_answered((host, about), shown);
        if accuses {
            self.deadlines.answered(host, about, shown);
        }
    }

    pub(super) fn member_changed(
        &mut self,
        results: &mut Results,
        config: &Config,
        (host, shown): (u32, Instant),
        change: Change,
        member: &Member,
        evidence: &Evidence,
    ) {
        let lag = self.lag(host, shown);
        self.note_answer_on_stream(host, shown);
        let id: NameId = self.names.id(member.name());
        let Some(view) = self.views.get_mut(host as usize).and_then(Option::as_mut) else { return };
        let (me, count, known) = (view.me(), view.size(config, shown), view.known());
        let beliefs = config.rules.beliefs;
        let before = view.get(id);
        let step = order::Step { id, change, before, after: member, evidence, beliefs, shown };
        order::member_changed(results, view, step);
        let after = (change != Change::Reaped).then_some(member.state);
        self.probing.member_changed(host, view, id, after);
        let silence = self.silences.member_changed(config, view, (host, id), (change, member));
        view.change(id, change, member, evidence);
        self.transmits.member_changed(&mut self.names, config, (me, id), change, member, evidence);
        self.departures.member_changed(id, member);
        self.corrections.member_changed((host, id), change);
        self.links.member_changed((host, id), change);
        self.answers.late(host, lag, shown);
        let is_surveyed = self.inquiries.is_surveyed(config, (host, id), evidence, shown);
        self.answers.member_changed(
            results,
            (host, id),
            change,
            member,
            (evidence, is_surveyed),
            shown,
        );
        let names = self.names.len();
        let case =
            Case { host, me, about: id, change, member, evidence, shown, count, known, silence };
        self.resurrection.member_changed(results, config, names, case);
        self.deadlines.member_changed(results, &mut self.names, config, case);
        self.inquiries.member_changed(results, config, case, self.rests.is_resting(host));
        if !self.has_crowd {
            self.verdicts.member_changed(results, &mut self.names, config, case);
        }
    }

    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        host: u32,
        shown: Instant,
        node: &Node,
    ) {
        let (lag, is_woken) = (self.lag(host, shown), self.occasion == Occasion::Woken);
        let score = self.scores.get_mut(host as usize);
        let score = score.map_or(0, |score| std::mem::replace(score, node.health()));
        let starved_until = self.delays.handled(node.config(), host, lag, shown);
        let step = Handled { host, shown, is_woken, lag, score, starved_until, node };
        if self.answers.is_refused() {
            self.verdicts.refused(host, shown);
        }
        self.note_answer_on_stream(host, shown);
        let Some(view) = self.views.get_mut(host as usize).and_then(Option::as_mut) else { return };
        let config = node.config();
        let (was_resting, is_resting) = (self.rests.is_resting(host), node.rest().is_some());
        // A node that changes its tags during a rest repeats its withdrawal at the new incarnation.
        if is_resting {
            self.verdicts.withdrew(&mut self.names, view.me(), node.local_incarnation());
        }
        let size = view.size(config, shown);
        self.refutations.handled(results, step, was_resting);
        self.rests.handled(results, step);
        self.resurrection.skip_misaddressed(host, node);
        self.resurrection.handled(config, self.names.len(), view, (host, shown));
        // Pings come first, because a suspicion with a new one cannot be the one that is repeated.
        for about in self.inquiries.handled(host, shown) {
            self.deadlines.pinged(host, about, shown);
        }
        self.departures.handled(results, &self.names, host, &self.inquiries);
        for (about, incarnation) in self.deadlines.repeated(&step) {
            self.transmits.repeated(view.me(), about, incarnation);
        }
        self.transmits.handled(results, &self.names, config, host, (node, size));
        self.answers.handled(results, config, step);
        self.deadlines.handled(results, &self.names, step);
        self.pings.handled(results, step);
        self.gossip.handled(results, node);
        self.corrections.handled(results, &self.names, host, shown);
        self.shown.handled(
            results,
            &mut self.names,
            config,
            view,
            (shown, [was_resting, is_resting]),
        );
        order::handled(results, view);
        view.handled(results, &mut self.names, node);
        self.probing.handled(host, view, node);
        self.neighbours.handled(results, &mut self.names, view, (host, node));
        self.fingerprints.handled(results, host, view.digest(), node);
        let due = node.poll_timeout();
        let before = std::mem::replace(&mut self.due[host as usize], due);
        let is_late =
            due.is_some_and(|due| due < shown && before.is_none_or(|before| due < before));
        results.check(Checker::Progress, !is_late, || {
            format!(
                "at {shown:?} the node asks to be woken in the past, at {due:?}; \
                 its last deadline was {before:?}"
            )
        });
    }

    /// Handles a message that a node wrote to a stream.
    pub(super) fn sent_message(
        &mut self,
        (host, to): (u32, SocketAddr),
        message: &StreamMessage<'_>,
        body: &[u8],
    ) {
        self.silences.sent_message(host, to);
        self.shown.sent_message(message, body);
    }

    pub(super) fn turn(&mut self, exchange: ExchangeId, turn: Turn) {
        if turn == Turn::Dial {
            self.silences.dials(exchange);
        }
        self.shown.turn(turn);
    }

    /// Handles any event. If it is about a member, [`member_changed`](Self::member_changed) comes
    /// first.
    pub(super) fn event(&mut self, results: &mut Results, host: u32, event: &Event) {
        self.rests.event(results, host, event);
        match event {
            Event::Refuted { evidence, .. } => self.answers.refuted(host, &evidence.cause),
            Event::Pong { .. } => self.refutations.answered(),
            _ => {}
        }
        if let Some(view) = self.views.get_mut(host as usize).and_then(Option::as_mut) {
            view.event(results, &mut self.names, event);
            self.links.event(results, &mut self.names, view, host, event);
        }
    }
}
