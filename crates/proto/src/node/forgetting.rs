//! Removes a member that is gone from all views, without waiting for `reap_time`.
//!
//! A node gossips only about members in its table, so the request is a broadcast. For each receiver
//! it is the member's goodbye, followed by the end of the time until it is reaped.

use std::net::SocketAddr;

use mingle_wire::native::Forget;
use mingle_wire::{Dead, Incarnation, Message, State};

use super::Node;
use super::writing::Intent;
use crate::law::Belief;
use crate::members::MemberKey;
use crate::{Cause, Event, RequestError, RequestId, Via};

/// The version of the second dialect that introduced [`Forget`].
pub(super) const DIALECT: u8 = 2;
/// The maximum number of older members that get the goodbye directly. They gossip it to the rest.
const MAX_OLDER_MEMBERS: usize = 256;

impl Node {
    pub(super) fn forget(&mut self, request: RequestId, name: &str) {
        let key = match self.find_gone(name) {
            Ok(key) => key,
            Err(error) => return self.complete(request, Err(error)),
        };
        let member = self.members.member(key);
        let forget = Forget::new(name, member.incarnation, member.address().socket_addr());
        let payload = forget.to_broadcast();
        if let Some(error) = self.broadcast_refusal(&payload) {
            return self.complete(request, Err(error));
        }
        if member.state == State::Dead {
            let evidence = self.evidence(key, member.incarnation, Cause::Forced, Via::Own);
            self.declare(key, State::Left, member.incarnation, name, evidence);
            self.inform_older_members(goodbye(&forget));
        }
        self.remove(&forget);
        let (origin, number) = (self.members.local().profile.name().into(), self.next_broadcast());
        self.emit(Event::Broadcast { origin, number, payload: payload.as_slice().into() });
        self.start_requested_broadcast(request, number, &payload);
    }

    fn find_gone(&self, name: &str) -> Result<MemberKey, RequestError> {
        let key = self.members.find(name);
        let state = key.map(|key| self.members.get(key).state);
        let gone = key.filter(|_| matches!(state, Some(State::Dead | State::Left)));
        gone.ok_or_else(|| RequestError::NotDead { name: name.into(), state })
    }

    /// Sends the goodbye to members that cannot forget, so that they stop trying to reconnect.
    fn inform_older_members(&mut self, goodbye: Dead<'_>) {
        let mut claim = Vec::new();
        Message::Dead(goodbye).encode(&mut claim);
        let older = self.members.entries().filter(|(key, slot)| {
            let is_older = slot.profile.versions().dialect() < Some(DIALECT);
            *key != MemberKey::LOCAL && slot.state.is_live() && is_older
        });
        for (_, slot) in older.take(MAX_OLDER_MEMBERS) {
            let to = slot.profile.address().socket_addr();
            self.intents.push_back(Intent::Correction { to, claim: claim.clone() });
        }
    }

    /// Handles the request of another member. It has no effect on a member that has come back.
    pub(super) fn on_forget(&mut self, from: SocketAddr, forget: &Forget<'_>) {
        self.on_dead(&goodbye(forget), Via::Packet(from));
        self.remove(forget);
    }

    fn remove(&mut self, forget: &Forget<'_>) {
        self.seeds.remove_remembered(forget.address);
        if let Some(key) = self.find_gone(forget.node).ok().filter(|&key| key != MemberKey::LOCAL) {
            self.reap(key, Cause::Forced);
        }
    }

    pub(super) fn expire(&mut self, name: &str) {
        if let Some(key) = self.find_gone(name).ok().filter(|&key| key != MemberKey::LOCAL) {
            self.reap(key, Cause::Expired);
        }
    }

    pub(super) fn recall_departure(&mut self, name: &str, incarnation: Incarnation) {
        match self.members.find(name) {
            None => self.add_tombstone(name, Belief { incarnation, state: State::Left }),
            Some(key) if self.members.get(key).state == State::Dead => {
                self.on_dead(&Dead { incarnation, node: name, from: name }, Via::Own);
            }
            Some(_) => {}
        }
    }

    pub(super) fn drop_tombstone(&mut self, name: &str, incarnation: Incarnation) {
        if self.tombstones.get(name).is_some_and(|held| held.belief.incarnation <= incarnation) {
            self.tombstones.remove(name);
        }
    }
}

const fn goodbye<'a>(forget: &Forget<'a>) -> Dead<'a> {
    Dead { incarnation: forget.incarnation, node: forget.node, from: forget.node }
}
