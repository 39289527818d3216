//! Answers members that ask whether the trouble is theirs alone.
//!
//! A node cannot tell its own bad network from a general one, because both look the same to it. Only
//! others that are well can, so a node rests only while they say that they are.

use std::net::SocketAddr;

use mingle_wire::{Opinion, State};
use serde::{Deserialize, Serialize};

use super::Node;
use super::writing::Intent;
use crate::Instant;
use crate::detector::is_outage;
use crate::members::MemberKey;

/// The version of the second dialect that has these packets.
pub(super) const DIALECT: u8 = 2;
/// A node is well if at most so many of its last sixteen direct pings got no answer. With fewer,
/// chance makes too many nodes look well while all lose a fifth of their packets.
const MOST_MISSED: u32 = 1;
/// The number of probe intervals after an outage in which a node is not well. Members that return
/// last from it must not take their death for their own fault.
const AFTERMATH: u32 = 60;

/// The recent results of this node's own pings, and the last outage that it saw.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Wellness {
    /// One bit for each of the last direct pings, set if it got no answer.
    missed: u16,
    /// The last time at which many members were down.
    outage: Option<Instant>,
}

impl Node {
    /// Records the result of a direct ping. A suspect's silence says nothing about this node.
    pub(super) fn note_direct_ping(&mut self, target: MemberKey, is_answered: bool) {
        if self.members.get(target).state == State::Alive {
            self.wellness.missed = self.wellness.missed << 1 | u16::from(!is_answered);
        }
    }

    /// Checks after a death whether it is one of many. A single accuser may be the faulty one, so
    /// only confirmed suspicions count.
    pub(super) fn watch_for_outage(&mut self) {
        let size = self.members.size();
        let gone = size - self.members.live();
        let confirmed = self.suspicions.values().filter(|it| it.accusers().len() > 1);
        let confirmed = confirmed.take((size / 10 + 2).saturating_sub(gone)).count();
        if is_outage(gone + confirmed, size) {
            self.wellness.outage = Some(self.now);
        }
    }

    fn is_well(&self) -> bool {
        let aftermath = self.config.probe_interval.saturating_mul(AFTERMATH);
        self.wellness.missed.count_ones() <= MOST_MISSED
            && self.wellness.outage.is_none_or(|at| self.now.since(at) >= aftermath)
            && !self.is_resting()
    }

    pub(super) fn on_opinion(&mut self, from: SocketAddr, body: &[u8]) {
        match Opinion::decode(body) {
            Ok(Opinion::NoConnection { incarnation, node, from }) => {
                self.on_silence_report(incarnation, node, from);
            }
            Ok(Opinion::Question { number, from: name }) => {
                let state = self.members.find(name).map(|key| self.members.get(key).state);
                let (is_well, sees_dead) = (self.is_well(), state == Some(State::Dead));
                self.send_opinion(from, Opinion::Answer { number, is_well, sees_dead });
            }
            Ok(Opinion::Answer { number, is_well, sees_dead }) => {
                self.on_consultation_answer(from, number, is_well, sees_dead);
                self.on_rest_answer(from, number, is_well);
            }
            Ok(_) => self.counters.refuse(mingle_wire::DecodeError::UnsupportedType),
            Err(reason) => self.counters.refuse(reason),
        }
    }

    /// Returns the addresses of up to `count` random members that can answer questions.
    pub(super) fn pick_witnesses(&mut self, count: usize) -> Vec<SocketAddr> {
        let can_answer = |versions: mingle_wire::Versions| versions.dialect() >= Some(DIALECT);
        let pass = |_, slot: &crate::members::Slot| {
            slot.state == State::Alive && can_answer(slot.profile.versions())
        };
        let mut chosen = Vec::new();
        self.members.pick(&mut self.rng, count, pass, &mut chosen);
        chosen.iter().map(|&key| self.members.get(key).profile.address().socket_addr()).collect()
    }

    /// Asks a member for its opinion, and returns the number of the question.
    pub(super) fn ask_opinion(&mut self, to: SocketAddr) -> u32 {
        let number = self.next_inquiry().0;
        let local = self.members.local().profile.clone();
        self.send_opinion(to, Opinion::Question { number, from: local.name() });
        number
    }

    pub(super) fn send_opinion(&mut self, to: SocketAddr, opinion: Opinion<'_>) {
        let mut body = Vec::new();
        opinion.encode(&mut body);
        self.intents.push_back(Intent::Native { to, body });
    }
}
