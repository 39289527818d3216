//! Keeps clusters apart when a node of one gets the address of a member of another.
//!
//! The old cluster keeps sending to that address. So everything that can introduce a member says whom
//! it is for, and a node with another name takes no new member from it. Only a join or a configured
//! seed reaches whichever node is at an address.

use std::net::SocketAddr;
use std::sync::Arc;

use mingle_wire::native::Part;
use mingle_wire::{Alive, Dead, Message, PushPull, State, Versions};

use super::Node;
use super::exchanges::Purpose;
use super::writing::Intent;
use crate::members::MemberKey;
use crate::{Content, ExchangeId, ExtraCounter, Names, RequestError, Sought};

/// The version of the second dialect that names the recipients of gossip and of views.
const DIALECT: u8 = 4;
/// The text of the error about a stranger, before its name.
const STRANGER: &str = "the address belongs to a node of another cluster: ";

impl RequestError {
    /// Returns the name of the node that responded, if a reconnection failed because that node
    /// belongs to another cluster.
    #[must_use]
    pub fn stranger(&self) -> Option<&str> {
        let Self::Remote { text, .. } = self else { return None };
        text.strip_prefix(STRANGER)
    }
}

impl Node {
    pub(super) fn checks_recipients(&self) -> bool {
        self.config.rules.names == Names::Challenged
    }

    /// Returns whether packets for a member with these versions are marked with their recipient.
    pub(super) fn marks_recipient(&self, theirs: Versions) -> bool {
        self.checks_recipients()
            && theirs.dialect() >= Some(DIALECT)
            && self.members.local().profile.versions().dialect() >= Some(DIALECT)
    }

    /// Returns `false` if a packet with this message may be meant for the previous owner of our
    /// address. Responses have no name, so they must come from the member that we have pinged.
    pub(super) fn may_introduce(&self, from: SocketAddr, message: &Message<'_>) -> bool {
        match message {
            Message::Ping(ping) => !self.is_for_another(ping.node),
            Message::Ack(ack) => {
                let probed = self.probe.as_ref().filter(|probe| probe.seq == ack.seq);
                let pinged = probed.map(|probe| probe.target).or_else(|| self.inquired(ack.seq));
                pinged.is_some_and(|key| {
                    self.members.get(key).profile.address().same_endpoint(&from.into())
                })
            }
            Message::Nack(_) => false,
            Message::IndirectPing(_)
            | Message::Alive(_)
            | Message::Suspect(_)
            | Message::Dead(_)
            | Message::User(_) => true,
        }
    }

    /// Returns whether a message would add a name to the members or to the tombstones.
    pub(super) fn introduces(&self, message: &Message<'_>) -> bool {
        let (Message::Alive(Alive { node, .. }) | Message::Dead(Dead { node, .. })) = message
        else {
            return false;
        };
        self.members.find(node).is_none()
    }

    /// Returns whether a part of a broadcast was given to another member. In all versions, a part
    /// begins at the position of its receiver.
    pub(super) fn is_part_of_another(&self, part: Part) -> bool {
        part.first != self.members.local().place()
    }

    /// Returns the name for the head of a view that we send on this exchange, or `None` if any node
    /// may merge the view.
    pub(super) fn expected_at(&self, to: SocketAddr, exchange: ExchangeId) -> Option<Arc<str>> {
        let ExchangeId::Ours(number) = exchange else { return None };
        let purpose = *self.exchanges.get(&number)?;
        if !purpose.may_be_rejected()
            || !self.marks_recipient(self.members.local().profile.versions())
        {
            return None;
        }
        if let Purpose::Reconnect { sought: Sought::Remembered, .. } = purpose {
            return self.remembered.name_at(to);
        }
        let others = self.members.iter().skip(1);
        let there = others.filter(|slot| slot.profile.address().socket_addr() == to);
        match there.max_by_key(|slot| (slot.state.is_live(), slot.since())) {
            // The version of a dead member says nothing about the next owner of its address.
            Some(slot)
                if slot.state.is_live() && !self.marks_recipient(slot.profile.versions()) =>
            {
                None
            }
            Some(slot) => Some(slot.profile.name().into()),
            None => Some("".into()),
        }
    }

    /// Returns whether a view has a member of our cluster. Names that have left do not count, because
    /// their machines may have joined another cluster since.
    fn has_known_member(&self, view: &PushPull<'_>) -> bool {
        let remembered = self.remembered.names();
        let is_known = |name: &str| match self.members.find(name) {
            Some(key) => key == MemberKey::LOCAL || self.members.get(key).state != State::Left,
            None => match self.tombstones.get(name) {
                Some(tombstone) => tombstone.belief.state != State::Left,
                None => remembered.contains(name),
            },
        };
        view.records().flatten().any(|it| it.state != State::Left && is_known(it.alive.node))
    }

    /// Responds to a view from another cluster without merging it. Returns `false` for other views.
    pub(super) fn reject_stranger(&mut self, exchange: ExchangeId, view: &PushPull<'_>) -> bool {
        let Some(expected) = view.node().filter(|_| self.checks_recipients()) else { return false };
        let local = self.members.local().profile.clone();
        if expected == local.name() || self.has_known_member(view) {
            return false;
        }
        self.counters.count_extra(ExtraCounter::StrangersRejected);
        // The peer may remember one of our members, although none of ours remembers the peer.
        let mut message = Vec::new();
        self.write_view(view.join, Some(local.name()), None, None, &mut message);
        self.intents.push_back(Intent::Reply { exchange, message, content: Content::Whole });
        true
    }

    /// Handles the view of the node `name`, which has rejected ours.
    pub(super) fn on_rejected(
        &mut self,
        exchange: ExchangeId,
        purpose: Purpose,
        name: &str,
        view: &PushPull<'_>,
    ) {
        let Purpose::Reconnect { to, sought } = purpose else {
            return self.counters.count_extra(ExtraCounter::StrangersReached);
        };
        if self.has_known_member(view) {
            self.on_view_answer(exchange, purpose, view);
            // The next view names the node, which is a member by then.
            self.exchange_whole_views(to);
        } else {
            self.counters.count_extra(ExtraCounter::StrangersReached);
            let text = format!("{STRANGER}{name}");
            self.on_reconnected(to, sought, Err(RequestError::Remote { to, text }));
        }
    }
}
