//! A claim is sent as often as the retransmit limit says, and at most once in a packet. Claims that
//! are sent less often may not reach all members; more often, they waste bandwidth.

use mingle_proto::{Beliefs, Cause, Change, Config, Evidence, Gossip, Input, Member, Node};
use mingle_wire::{Incarnation, Message, State, StreamMessage, memberlist};

use super::formulas;
use super::inquiries::is_inquiry;
use super::names::{NameId, Names};
use super::results::{Checker, Results};

/// The latest claim of each node about each member, and how often it was sent.
#[derive(Debug, Default)]
pub(super) struct Transmits {
    hosts: Vec<Host>,
    /// The claims in the packets of this step.
    written: Vec<Written>,
    /// The new claims of this step. `None` means that there is no claim about the member any
    /// longer.
    new_claims: Vec<(NameId, Option<Claim>)>,
    packets: u32,
    /// The number of transmissions that the node required when it wrote the last packet.
    transmits: u32,
    /// `true` if the last packet asks for the receipt of a goodbye. Such a goodbye does not come
    /// from the broadcast queue.
    is_goodbye: bool,
    /// `true` if a node that was alone gets a view with more than [`FEW`] records in this step.
    is_first_view: bool,
}

/// A new node gossips about the members of its first view only if they are at most this many.
const FEW: u32 = 16;

#[derive(Clone, Debug, Default)]
struct Host {
    sent: Vec<Option<Sending>>,
    /// The number of these claims that must still be sent.
    unfinished: usize,
}

#[derive(Clone, Copy, Debug)]
struct Sending {
    claim: Claim,
    times: u32,
    /// `true` once the claim was sent as often as required. Under load, or when others know the
    /// claim, fewer transmissions are required.
    is_enough: bool,
    /// `true` once the claim was sent as often as allowed.
    is_done: bool,
}

#[derive(Clone, Copy, Debug)]
struct Written {
    packet: u32,
    transmits: u32,
    about: NameId,
    claim: Claim,
}

/// A claim without its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Alive(Incarnation),
    Suspect(Incarnation, NameId),
    Dead(Incarnation, NameId),
}

/// The reason why a node writes a packet. Only gossip and piggybacked claims come from the
/// broadcast queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Occasion {
    /// A timeout.
    Woken,
    /// An indirect ping.
    Relaying,
    /// Any other input.
    #[default]
    Answering,
}

impl Transmits {
    pub(super) fn started(&mut self, names: &mut Names, host: u32, node: &Node) {
        let host = host as usize;
        if self.hosts.len() <= host {
            self.hosts.resize(host + 1, Host::default());
        }
        self.hosts[host] = Host::default();
        // A node that does not start in an existing cluster announces itself.
        if node.queued() > 0 {
            let local = node.local();
            let claim = Claim::Alive(local.incarnation);
            self.hosts[host].set(names.id(local.name()), claim);
        }
    }

    /// Begins a step.
    pub(super) fn before(&mut self, input: &Input<'_>, is_alone: bool) {
        self.is_first_view = match *input {
            Input::ExchangeMessage { body, .. } if is_alone => matches!(
                memberlist::decode_stream(body),
                Ok(StreamMessage::PushPull(view)) if view.nodes > FEW
            ),
            _ => false,
        };
    }

    /// Begins a packet. Its messages follow.
    pub(super) fn packet(&mut self, transmits: u32, body: &[u8]) {
        self.packets += 1;
        self.transmits = transmits;
        self.is_goodbye = is_goodbye(body);
    }

    /// Records a claim in the packet, which begins with `first` and has `messages` messages.
    pub(super) fn claim(
        &mut self,
        names: &mut Names,
        message: &Message<'_>,
        first: &Message<'_>,
        messages: usize,
        occasion: Occasion,
    ) {
        if self.is_goodbye || bypasses_queue(message, first, messages, occasion) {
            return;
        }
        let (about, claim) = match message {
            Message::Alive(it) => (it.node, Claim::Alive(it.incarnation)),
            Message::Suspect(it) => (it.node, Claim::Suspect(it.incarnation, names.id(it.from))),
            Message::Dead(it) => (it.node, Claim::Dead(it.incarnation, names.id(it.from))),
            Message::Ping(_)
            | Message::IndirectPing(_)
            | Message::Ack(_)
            | Message::Nack(_)
            | Message::User(_) => return,
        };
        let about = names.id(about);
        let (packet, transmits) = (self.packets, self.transmits);
        self.written.push(Written { packet, transmits, about, claim });
    }

    /// Expects a claim about each change, except for profile updates of members that are not alive,
    /// and for the members of a first view.
    pub(super) fn member_changed(
        &mut self,
        names: &mut Names,
        config: &Config,
        (me, about): (NameId, NameId),
        change: Change,
        member: &Member,
        evidence: &Evidence,
    ) {
        let at = member.incarnation;
        let by = match &evidence.cause {
            Cause::Accused { by } | Cause::Declared { by } => names.id(by),
            _ => me,
        };
        let is_old_news = self.is_first_view && config.rules.gossip == Gossip::Adaptive;
        let claim = match (change, member.state) {
            (Change::Reaped, _) => None,
            (Change::Joined, _) if is_old_news && evidence.before.is_none() => None,
            (_, State::Alive) => Some(Claim::Alive(at)),
            (Change::Updated, State::Suspect | State::Dead | State::Left) => return,
            (_, State::Suspect) => Some(Claim::Suspect(at, by)),
            (_, State::Dead) => Some(Claim::Dead(at, by)),
            (_, State::Left) => Some(Claim::Dead(at, about)),
        };
        self.new_claims.push((about, claim));
    }

    /// Expects the node to repeat its own accusation.
    pub(super) fn repeated(&mut self, me: NameId, about: NameId, incarnation: Incarnation) {
        self.new_claims.push((about, Some(Claim::Suspect(incarnation, me))));
    }

    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        names: &Names,
        config: &Config,
        host: u32,
        (node, size): (&Node, usize),
    ) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        for (about, claim) in self.new_claims.drain(..) {
            host.forget(about);
            if let Some(claim) = claim {
                host.set(about, claim);
            }
        }
        if node.rest().is_some() {
            results.check(Checker::Transmits, self.written.is_empty(), || {
                format!("the node rests, but sent {:?}", self.written)
            });
            host.unfinished = 0;
            host.sent.iter_mut().flatten().for_each(|sending| sending.is_enough = true);
        }
        if !self.written.is_empty() {
            let limit = formulas::transmits(config, size);
            remove_first_parts(&mut self.written);
            for (i, written) in self.written.iter().enumerate() {
                host.count(results, names, *written, limit, config.rules.beliefs);
                let same = |other: &&Written| other.packet == written.packet;
                let mut before = self.written[..i].iter().rev().take_while(same);
                results.check(Checker::Transmits, before.all(|b| b.about != written.about), || {
                    let name = names.name(written.about);
                    format!("the node sent two claims about {name} in one packet")
                });
            }
            self.written.clear();
        }
        let (queued, unfinished) = (node.queued(), host.unfinished);
        results.check(Checker::Transmits, unfinished <= queued, || {
            let open = |(at, sending): (usize, &Option<Sending>)| {
                let sending = sending.filter(|sending| !sending.is_enough)?;
                Some(format!("{sending:?} about {}", names.name(NameId::at(at))))
            };
            let open: Vec<String> = host.sent.iter().enumerate().filter_map(open).collect();
            format!(
                "the node has {queued} queued claims, but {unfinished} were not sent often enough: \
                 {open:?}"
            )
        });
    }
}

impl Host {
    fn forget(&mut self, about: NameId) {
        if let Some(sending) = self.sent.get_mut(about.index()).and_then(Option::take) {
            self.unfinished -= usize::from(!sending.is_enough);
        }
    }

    /// Starts to count the transmissions of a new claim.
    fn set(&mut self, about: NameId, claim: Claim) {
        if self.sent.len() <= about.index() {
            self.sent.resize(about.index() + 1, None);
        }
        self.sent[about.index()] =
            Some(Sending { claim, times: 0, is_enough: false, is_done: false });
        self.unfinished += 1;
    }

    fn count(
        &mut self,
        results: &mut Results,
        names: &Names,
        written: Written,
        limit: u32,
        beliefs: Beliefs,
    ) {
        let Written { about, claim, transmits, .. } = written;
        let newest = self.sent.get(about.index()).copied().flatten();
        let fits = newest.is_some_and(|newest| newest.claim.may_become(claim, beliefs));
        results.check(Checker::Transmits, fits, || {
            let newest = newest.map(|newest| newest.claim);
            let name = names.name(about);
            format!("the node sent {claim:?} about {name}; its latest claim is {newest:?}")
        });
        let before = newest.filter(|sending| sending.claim == claim);
        let is_done = before.is_some_and(|sending| sending.is_done);
        let times = before.map_or(0, |sending| sending.times) + 1;
        results.check(Checker::Transmits, !is_done, || {
            let name = names.name(about);
            format!("the node sent {claim:?} about {name} {times} times; expected at most {limit}")
        });
        self.forget(about);
        self.set(about, claim);
        let is_done = times >= limit;
        let is_enough = times >= transmits;
        self.unfinished -= usize::from(is_enough);
        self.sent[about.index()] = Some(Sending { claim, times, is_enough, is_done });
    }
}

impl Claim {
    /// Returns whether the node may send `claim` while `self` is its latest one: the same claim, or
    /// the confirmation of a suspicion by another accuser. With memberlist's rules, the
    /// confirmation may have any incarnation that is not below the suspicion's.
    fn may_become(self, claim: Self, beliefs: Beliefs) -> bool {
        match (self, claim) {
            (Self::Suspect(at, _), Self::Suspect(confirmed, _)) => match beliefs {
                Beliefs::Law => at == confirmed,
                Beliefs::Memberlist => true,
            },
            _ => self == claim,
        }
    }
}

/// Removes the first of two claims about a member that belong together. A move to another address
/// is sent as a death and an announcement. A goodbye that overtakes the announcement is sent after
/// it.
fn remove_first_parts(written: &mut Vec<Written>) {
    let is_first = |pair: &[Written]| {
        let go_together = match (pair[0].claim, pair[1].claim) {
            (Claim::Dead(fell, _), Claim::Alive(rose)) => rose > fell,
            (Claim::Alive(rose), Claim::Dead(left, by)) => rose <= left && by == pair[1].about,
            _ => false,
        };
        go_together && pair[0].packet == pair[1].packet && pair[0].about == pair[1].about
    };
    let first: Vec<bool> = written.windows(2).map(is_first).collect();
    let mut first = first.into_iter();
    written.retain(|_| !first.next().unwrap_or(false));
}

/// Returns whether a packet is a ping with its sender's goodbye, and perhaps its announcement
/// between them.
fn is_goodbye(body: &[u8]) -> bool {
    let mut messages = memberlist::messages(body).flatten();
    let Some(Message::Ping(ping)) = messages.next() else { return false };
    let Some(Message::Dead(claim)) = messages.last() else { return false };
    let is_own = claim.node == ping.source.node && claim.from == claim.node;
    is_inquiry(ping.seq) && memberlist::part_count(body) <= 3 && is_own
}

/// Returns whether a claim is for one member only and does not count as a transmission. This
/// applies to an accusation or a verdict next to a ping of its subject, and to corrections.
fn bypasses_queue(
    message: &Message<'_>,
    first: &Message<'_>,
    messages: usize,
    occasion: Occasion,
) -> bool {
    match (first, message) {
        (Message::Ping(ping), Message::Suspect(claim)) => {
            let own = is_inquiry(ping.seq) || occasion != Occasion::Relaying;
            messages == 2 && claim.node == ping.node && claim.from == ping.source.node && own
        }
        (Message::Ping(ping), Message::Dead(claim)) => {
            let is_own = claim.from == ping.source.node && is_inquiry(ping.seq);
            messages == 2 && claim.node == ping.node && is_own
        }
        (Message::Dead(_) | Message::Suspect(_) | Message::Alive(_), _) => {
            messages == 1 && occasion != Occasion::Woken
        }
        _ => false,
    }
}
