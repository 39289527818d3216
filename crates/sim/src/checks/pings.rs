//! A node that does not rest acks each ping at once. A helper pings the target of an indirect ping, and reports the
//! result once and in time (SWIM, section 3.1; Lifeguard, section IV-A). Live members would fail
//! their probes otherwise.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Config, Instant, Nacks, Node};
use mingle_wire::{IndirectPing, Message, SeqNo, Source};

use super::inquiries::is_inquiry;
use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::shadows::Handled;
use super::transmits::Occasion;
use crate::observers::Sent;

/// The answers that nodes owe to pings and indirect pings. Only the first message of a packet can
/// ask for one.
#[derive(Debug, Default)]
pub(super) struct Pings {
    hosts: Vec<Host>,
    /// The message that the node must send in this step.
    owed: Option<Owed>,
    /// The ping that the node sent for a requester in this step, and the request.
    relayed: Option<(SeqNo, Question)>,
    /// The nacks that the node sends in this step.
    nacks: Vec<(SocketAddr, SeqNo)>,
}

#[derive(Debug, Default)]
struct Host {
    name: Box<str>,
    /// The maximum number of helpers for one probe.
    max_helpers: usize,
    /// Indirect pings under way, by the sequence number of the node's own ping to the target.
    promises: BTreeMap<SeqNo, Promise>,
    probe: Option<Probe>,
}

/// A request for an answer: its source and its sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Question {
    from: SocketAddr,
    seq: SeqNo,
    /// `true` if the requester accepts a nack.
    nack: bool,
}

/// An answer that depends on the target of an indirect ping.
#[derive(Clone, Copy, Debug)]
struct Promise {
    question: Question,
    /// The time at which the nack must be sent.
    due: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owed {
    /// An ack to a ping.
    Ack(Question),
    /// An ack to an indirect ping whose target has answered.
    RelayAck(Question),
    /// A ping to the target of an indirect ping.
    Ping { to: SocketAddr, member: NameId, question: Question },
}

/// A probe of the node, and the helpers that it has asked.
#[derive(Debug)]
struct Probe {
    seq: SeqNo,
    member: NameId,
    helpers: Vec<SocketAddr>,
}

/// The maximum number of indirect pings that a node handles at once. It ignores further ones.
const MAX_PROMISES: usize = 1024;

impl Pings {
    pub(super) fn started(&mut self, host: u32, node: &Node) {
        let host = host as usize;
        if self.hosts.len() <= host {
            self.hosts.resize_with(host + 1, Host::default);
        }
        let name = node.local().name().into();
        let max_helpers = node.config().indirect_checks as usize;
        self.hosts[host] = Host { name, max_helpers, ..Host::default() };
    }

    /// Handles a received packet that begins with `first`.
    pub(super) fn packet(
        &mut self,
        names: &mut Names,
        host: u32,
        from: SocketAddr,
        (first, is_resting): (&Message<'_>, bool),
    ) {
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        self.owed = match first {
            Message::Ping(_) if is_resting => None,
            Message::Ping(ping) if ping.node.is_empty() || ping.node == &*here.name => {
                let from = answer_address(&ping.source, from);
                Some(Owed::Ack(Question { from, seq: ping.seq, nack: false }))
            }
            Message::IndirectPing(ping) if here.promises.len() < MAX_PROMISES => {
                let from = answer_address(&ping.source, from);
                let question = Question { from, seq: ping.seq, nack: ping.nack };
                let (to, member) = (ping.target.socket_addr(), names.id(ping.node));
                Some(Owed::Ping { to, member, question })
            }
            Message::Ack(ack) => {
                here.promises.remove(&ack.seq).map(|promise| Owed::RelayAck(promise.question))
            }
            _ => None,
        };
    }

    /// Handles a sent packet that begins with `first`.
    pub(super) fn sent(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        packet: &Sent<'_>,
        first: &Message<'_>,
        occasion: Occasion,
    ) {
        match first {
            Message::Ack(ack) => self.acked(results, packet.to, ack.seq),
            Message::Nack(nack) => self.nacks.push((packet.to, nack.seq)),
            Message::Ping(ping) if is_inquiry(ping.seq) => {}
            Message::Ping(ping) if occasion == Occasion::Relaying => {
                self.pinged(results, packet.to, ping.seq, names.id(ping.node));
            }
            Message::Ping(ping) => {
                if let Some(here) = self.hosts.get_mut(packet.host as usize) {
                    let (seq, member) = (ping.seq, names.id(ping.node));
                    here.probe = Some(Probe { seq, member, helpers: Vec::new() });
                }
            }
            Message::IndirectPing(ping) => self.asked(results, names, packet, ping),
            Message::Alive(_) | Message::Suspect(_) | Message::Dead(_) | Message::User(_) => {}
        }
    }

    fn acked(&mut self, results: &mut Results, to: SocketAddr, seq: SeqNo) {
        let owed = self.owed.take();
        let (checker, question) = match owed {
            Some(Owed::RelayAck(question)) => (Checker::Relays, Some(question)),
            Some(Owed::Ack(question)) => (Checker::Pings, Some(question)),
            Some(Owed::Ping { .. }) | None => (Checker::Pings, None),
        };
        let fits = question.is_some_and(|asked| (asked.from, asked.seq) == (to, seq));
        results.check(checker, fits, || {
            format!("the node sent ack {seq:?} to {to}; expected {owed:?}")
        });
    }

    fn pinged(&mut self, results: &mut Results, to: SocketAddr, seq: SeqNo, member: NameId) {
        let owed = self.owed.take();
        let question = match owed {
            Some(Owed::Ping { to: target, member: named, question }) => {
                let same_port = [0, to.port()].contains(&target.port());
                (target.ip() == to.ip() && same_port && named == member).then_some(question)
            }
            Some(Owed::Ack(_) | Owed::RelayAck(_)) | None => None,
        };
        results.check(Checker::Relays, question.is_some(), || {
            format!("the node pinged {to} for another node; expected {owed:?}")
        });
        self.relayed = question.map(|question| (seq, question));
    }

    /// Checks that a node asks helpers other than the target and itself, and each of them once.
    fn asked(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        packet: &Sent<'_>,
        ping: &IndirectPing<'_>,
    ) {
        let Some(here) = self.hosts.get_mut(packet.host as usize) else { return };
        let member = names.id(ping.node);
        let probe =
            here.probe.as_mut().filter(|probe| (probe.seq, probe.member) == (ping.seq, member));
        let own = ping.source.address.map(|address| address.socket_addr());
        let others = ![Some(ping.target.socket_addr()), own].contains(&Some(packet.to));
        if is_inquiry(ping.seq) {
            return results.check(Checker::Helpers, others, || {
                let to = packet.to;
                format!("the node asked {to} to help with {ping:?}; expected another member")
            });
        }
        let once = probe.as_ref().is_some_and(|it| !it.helpers.contains(&packet.to));
        let few = probe.as_ref().is_some_and(|it| it.helpers.len() < here.max_helpers);
        results.check(Checker::Helpers, others && once && few, || {
            let to = packet.to;
            format!("the node asked {to} to help with {ping:?}; expected a new one for {probe:?}")
        });
        if let Some(probe) = probe {
            probe.helpers.push(packet.to);
        }
    }

    pub(super) fn handled(&mut self, results: &mut Results, step: Handled<'_>) {
        let Some(here) = self.hosts.get_mut(step.host as usize) else { return };
        if let Some(owed) = self.owed.take() {
            let checker = match owed {
                Owed::Ack(_) => Checker::Pings,
                Owed::RelayAck(_) | Owed::Ping { .. } => Checker::Relays,
            };
            results.check(checker, false, || format!("the node did not send {owed:?}"));
        }
        if let Some((seq, question)) = self.relayed.take() {
            let due = step.shown + relay_timeout(step.node.config());
            here.promises.insert(seq, Promise { question, due });
        }
        for (to, seq) in self.nacks.drain(..) {
            here.nacked(results, to, seq, step.shown);
        }
        if step.is_woken && !here.promises.is_empty() {
            here.woken(results, step.shown);
        }
    }
}

impl Host {
    /// Checks that a nack was requested and is due.
    fn nacked(&mut self, results: &mut Results, to: SocketAddr, seq: SeqNo, shown: Instant) {
        let fits = |promise: &Promise| {
            let Question { from, seq: asked, nack } = promise.question;
            nack && (from, asked) == (to, seq) && promise.due <= shown
        };
        let own = self.promises.iter().find(|(_, promise)| fits(promise)).map(|(&own, _)| own);
        results.check(Checker::Relays, own.is_some(), || {
            let promises = &self.promises;
            format!("the node sent nack {seq:?} to {to} at {shown:?}; expected one of {promises:?}")
        });
        if let Some(own) = own {
            self.promises.remove(&own);
        }
    }

    /// Checks that no nack is overdue after a timeout.
    fn woken(&mut self, results: &mut Results, shown: Instant) {
        self.promises.retain(|own, promise| {
            let is_over = promise.due <= shown;
            if is_over {
                results.check(Checker::Relays, !promise.question.nack, || {
                    format!("the node sent no nack by {shown:?} for its ping {own:?}: {promise:?}")
                });
            }
            !is_over
        });
    }
}

/// Returns how long a helper waits for the target; see [`Nacks`].
fn relay_timeout(config: &Config) -> Duration {
    match config.rules.nacks {
        Nacks::AtTimeout => config.probe_timeout,
        Nacks::InTime | Nacks::Never => config.probe_timeout * 4 / 5,
    }
}

/// Returns the address for an answer: the one in the message, or else the packet's source.
fn answer_address(source: &Source<'_>, from: SocketAddr) -> SocketAddr {
    source.address.map_or(from, |address| address.socket_addr())
}
