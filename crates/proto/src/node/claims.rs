//! Handles claims about members. Beliefs about other members change only here.

use std::cmp::Ordering;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::{Alive, Dead, Incarnation, Message, State, Suspect};

use super::corrections::is_from_subject;
use super::{Leaving, Node};
use crate::detector::Source;
use crate::law::{Belief, Judgement, judge};
use crate::members::MemberKey;
use crate::suspicion::{Bounds, Suspicion};
use crate::timers::Timer;
use crate::{
    Addresses, Beliefs, Cause, Change, Counter, Event, Evidence, Goodbyes, Names, Profile, Via,
};

impl Node {
    pub(super) fn on_alive_packet(&mut self, from: SocketAddr, alive: &Alive<'_>) {
        if !self.config.allows(from.ip()) {
            self.counters.count(Counter::NetworksRefused);
            return;
        }
        self.on_alive(alive, Via::Packet(from));
    }

    /// Handles an alive claim (memberlist's `aliveNode`).
    pub(super) fn on_alive(&mut self, alive: &Alive<'_>, via: Via) {
        if !alive.versions.is_sane() {
            self.counters.count(Counter::VersionsRefused);
            return;
        }
        let ip = alive.address.ip.canonical();
        if ip.is_unspecified() || ip.is_multicast() || !self.config.allows(ip) {
            self.counters.count(Counter::NetworksRefused);
            return;
        }
        let port = self.port_or_own(alive.address.port);
        match self.members.find(alive.node) {
            None => self.on_newcomer(alive, port, via),
            Some(MemberKey::LOCAL) => self.on_alive_about_us(alive, port, via),
            Some(key) => self.on_alive_about(key, alive, port, via),
        }
    }

    fn on_newcomer(&mut self, alive: &Alive<'_>, port: u16, via: Via) {
        let buried = self.tombstones.get(alive.node).map(|tombstone| tombstone.belief);
        // Old claims circulate for hours in large clusters, and must not revive a member.
        if let Some(belief) = buried.filter(|belief| belief.incarnation >= alive.incarnation) {
            self.counters.count(Counter::ClaimsBuried);
            if is_from_subject(alive, port, via) {
                self.send_correction(alive, port, belief, None);
            }
            return;
        }
        let most = self.config.max_members as usize;
        if self.members.len() >= most {
            self.reap_early();
        }
        if self.members.len() >= most {
            self.counters.count(Counter::MembersRefused);
            return;
        }
        self.tombstones.remove(alive.node);
        let profile = Profile::of(alive, port);
        let key = self.members.insert(profile, alive.incarnation, self.now, &mut self.rng);
        let evidence = Evidence {
            incarnation: alive.incarnation,
            before: None,
            cause: Cause::Announced,
            via,
            last_ack: None,
            lag: Duration::ZERO,
        };
        self.queue_alive(key);
        self.note_address(key);
        self.emit_change(Change::Joined, key, evidence);
    }

    fn on_alive_about_us(&mut self, alive: &Alive<'_>, port: u16, via: Via) {
        if self.leaving != Leaving::No {
            self.counters.count(Counter::NewsOfLeaver);
            return;
        }
        if !self.is_at(MemberKey::LOCAL, alive, port) {
            match self.config.rules.names {
                Names::FirstComes => self.conflict(MemberKey::LOCAL, alive, port),
                Names::Challenged => self.check_our_name(alive, port, via),
            }
            return;
        }
        self.is_known_to_others = true;
        let local = self.members.local();
        let same = local.profile.meta() == alive.meta && local.profile.versions() == alive.versions;
        match alive.incarnation.cmp(&local.incarnation) {
            Ordering::Less => self.counters.count(Counter::ClaimsStale),
            Ordering::Equal if same => self.counters.count(Counter::ClaimsKnown),
            // An earlier process of this node announced this. Other members keep its profile until
            // they receive a higher incarnation.
            Ordering::Equal | Ordering::Greater => {
                self.refute(alive.incarnation, Cause::Announced, via);
            }
        }
    }

    fn on_alive_about(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16, via: Via) {
        let has_moved = !self.is_at(key, alive, port);
        if has_moved {
            self.on_return_elsewhere(key, alive.incarnation);
        }
        // Believing a death may have made room by reaping this member.
        if !self.members.contains(key) {
            return self.on_newcomer(alive, port, via);
        }
        let claim = Belief { incarnation: alive.incarnation, state: State::Alive };
        let held = self.members.get(key).belief();
        let mut judgement = judge(self.config.rules.beliefs, held, claim);
        if has_moved {
            match self.judge_new_address(key, judgement) {
                Some(admitted) => judgement = admitted,
                None => return self.on_alive_elsewhere(key, alive, port, via),
            }
        }
        match judgement {
            Judgement::Adopt => {
                self.note_refutation(key, alive.incarnation);
                self.adopt_alive(key, alive, port, via);
            }
            Judgement::Known | Judgement::Stale => self.on_old_alive(key, alive, port, via),
        }
    }

    /// Judges a claim that a known member is at another address; `None` means a conflict.
    /// memberlist accepts this from members that left, and from dead ones after a configured time.
    /// Our own rules accept both, if the incarnation is higher.
    fn judge_new_address(&self, key: MemberKey, judgement: Judgement) -> Option<Judgement> {
        let slot = self.members.get(key);
        match (self.config.rules.beliefs, slot.state) {
            (_, State::Alive | State::Suspect) => None,
            (Beliefs::Law, State::Dead | State::Left) => Some(judgement),
            (Beliefs::Memberlist, State::Left) => Some(Judgement::Adopt),
            (Beliefs::Memberlist, State::Dead) => {
                let wait = self.config.dead_node_reclaim_time;
                let free = !wait.is_zero() && self.now.since(slot.since()) > wait;
                free.then_some(Judgement::Adopt)
            }
        }
    }

    /// Handles an alive claim that places a live member at another address.
    fn on_alive_elsewhere(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16, via: Via) {
        let held = self.members.get(key).incarnation;
        match (self.config.rules.names, alive.incarnation.cmp(&held)) {
            (Names::FirstComes, _) | (Names::Challenged, Ordering::Equal) => {
                self.conflict(key, alive, port);
            }
            (Names::Challenged, Ordering::Greater) => self.challenge(key, alive, port, via),
            (Names::Challenged, Ordering::Less) => {
                self.counters.count(Counter::ClaimsStale);
                self.correct_member(key, alive, port, via);
            }
        }
    }

    pub(super) fn is_at(&self, key: MemberKey, alive: &Alive<'_>, port: u16) -> bool {
        let held = self.members.get(key).profile.address();
        let claimed = mingle_wire::Address { port, ..alive.address };
        // Fast path: the spelling is nearly always the same.
        held == claimed
            || match self.config.rules.addresses {
                Addresses::Spelling => false,
                Addresses::Endpoint => held.same_endpoint(&claimed),
            }
    }

    pub(super) fn conflict(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16) {
        self.conflict_with(key, mingle_wire::Address { port, ..alive.address });
    }

    pub(super) fn conflict_with(&mut self, key: MemberKey, other: mingle_wire::Address) {
        self.counters.count(Counter::Conflicts);
        self.note_clone(key, other.socket_addr());
        let member = self.members.member(key);
        self.emit(Event::Conflict { member, other });
    }

    fn adopt_alive(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16, via: Via) {
        let evidence = self.evidence(key, alive.incarnation, Cause::Announced, via);
        self.end_suspicion(key);
        self.timers.cancel(Timer::Reap(key));
        let held = self.members.get(key).belief();
        let moved = !held.state.is_live() && !self.is_at(key, alive, port);
        let updated = self.update_profile(key, alive, port);
        let before = self.believe(key, State::Alive, alive.incarnation);
        if moved && self.config.rules.names == Names::Challenged {
            self.queue_move(key, held);
        } else {
            self.queue_alive(key);
        }
        self.note_address(key);
        match before {
            State::Dead | State::Left => self.emit_change(Change::Joined, key, evidence),
            State::Suspect => {
                self.emit_change(Change::Recovered, key, evidence.clone());
                if updated {
                    self.emit_change(Change::Updated, key, evidence);
                }
            }
            State::Alive if updated => self.emit_change(Change::Updated, key, evidence),
            State::Alive => self.emit_change(Change::Renewed, key, evidence),
        }
    }

    /// Updates the profile of a member, and returns whether it has changed.
    fn update_profile(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16) -> bool {
        if self.members.get(key).profile.matches(alive, port) {
            self.members.confirm_profile(key, alive.incarnation);
            return false;
        }
        self.members.set_profile(key, Profile::of(alive, port), alive.incarnation);
        true
    }

    fn believe(&mut self, key: MemberKey, state: State, incarnation: Incarnation) -> State {
        let before = self.members.get(key).state;
        let belief = Belief { incarnation, state };
        self.members.set_belief(key, belief, self.now, &mut self.rng);
        self.duplicates.forget(key);
        if state == State::Alive {
            self.forget_failed_path(key);
        }
        if !state.is_live() {
            self.forget_link(key);
        }
        if state != State::Suspect {
            self.forget_refusals(key);
        }
        before
    }

    /// Handles an alive claim that does not change the state. It can still bring the profile for an
    /// incarnation that we know only from accusations.
    fn on_old_alive(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16, via: Via) {
        let slot = self.members.get(key);
        let (state, held) = (slot.state, slot.incarnation);
        let is_same = slot.profile.matches(alive, port);
        let profile_from = slot.profile_incarnation;
        let law = self.config.rules.beliefs == Beliefs::Law;
        if law && alive.incarnation > profile_from {
            let evidence = self.evidence(key, alive.incarnation, Cause::Announced, via);
            if self.update_profile(key, alive, port) {
                self.emit_change(Change::Updated, key, evidence);
            }
        } else if alive.incarnation == profile_from && !is_same && self.is_at(key, alive, port) {
            self.counters.count(Counter::ClaimsContradicting);
        } else if alive.incarnation < held {
            self.counters.count(Counter::ClaimsStale);
        } else if state.is_live() && is_same {
            self.note_duplicate(key, Counter::ClaimsKnown);
        } else {
            self.counters.count(Counter::ClaimsKnown);
        }
        // The member may not know about the claim, so send it, and let the member refute it.
        if !state.is_live() || alive.incarnation < held {
            self.correct_member(key, alive, port, via);
        }
    }

    /// Handles an accusation (memberlist's `suspectNode`).
    pub(super) fn on_suspect(&mut self, suspect: &Suspect<'_>, via: Via) {
        let Suspect { incarnation, node, from } = *suspect;
        match self.members.find(node) {
            None => self.counters.count(Counter::ClaimsAboutStrangers),
            Some(MemberKey::LOCAL) => {
                self.correct_accuser(suspect, via);
                self.on_accused(incarnation, Cause::Accused { by: from.into() }, via);
            }
            Some(key) => {
                self.judge_accusation(key, incarnation, from, |node| {
                    node.evidence(key, incarnation, Cause::Accused { by: from.into() }, via)
                });
            }
        }
    }

    /// Accuses a member in our own name.
    pub(super) fn accuse(
        &mut self,
        key: MemberKey,
        incarnation: Incarnation,
        cause: Cause,
        via: Via,
        lag: Duration,
    ) {
        let local = self.members.local().profile.clone();
        let suspicions = self.suspicions.len();
        self.judge_accusation(key, incarnation, local.name(), |node| Evidence {
            lag,
            ..node.evidence(key, incarnation, cause, via)
        });
        if self.suspicions.len() > suspicions {
            self.counters.count(Counter::SuspicionsRaised);
        }
    }

    fn judge_accusation(
        &mut self,
        key: MemberKey,
        incarnation: Incarnation,
        from: &str,
        evidence: impl FnOnce(&Self) -> Evidence,
    ) {
        let claim = Belief { incarnation, state: State::Suspect };
        match judge(self.config.rules.beliefs, self.members.get(key).belief(), claim) {
            Judgement::Adopt => self.suspect(key, incarnation, from, evidence(self)),
            Judgement::Known => self.confirm(key, incarnation, from),
            Judgement::Stale => self.note_duplicate(key, Counter::ClaimsStale),
        }
    }

    /// Counts a claim that changes nothing, and skips its copies until our belief changes.
    fn note_duplicate(&mut self, about: MemberKey, counter: Counter) {
        self.counters.count(counter);
        self.duplicates.note(about, counter);
    }

    fn suspect(
        &mut self,
        key: MemberKey,
        incarnation: Incarnation,
        from: &str,
        evidence: Evidence,
    ) {
        self.timers.cancel(Timer::Reap(key));
        if incarnation > self.members.get(key).incarnation {
            // The refusals were about an earlier process.
            self.forget_refusals(key);
        }
        let before = self.believe(key, State::Suspect, incarnation);
        self.queue_suspect(key, incarnation, from);
        let bounds = self.suspicion_bounds();
        let mut suspicion = Suspicion::new(incarnation, from.into(), bounds, self.now);
        suspicion.lag = evidence.lag;
        self.end_suspicion(key);
        self.suspicions.insert(key, suspicion);
        self.schedule_suspicion(key);
        self.examine_silence(key);
        match before {
            State::Alive => self.emit_change(Change::Suspected, key, evidence),
            State::Suspect => self.emit_change(Change::Renewed, key, evidence),
            // Only a member that came back can be accused at a higher incarnation.
            State::Dead | State::Left => {
                self.note_address(key);
                self.emit_change(Change::Joined, key, evidence.clone());
                self.emit_change(Change::Suspected, key, evidence);
            }
        }
    }

    pub(super) fn suspicion_bounds(&self) -> Bounds {
        Bounds::of(&self.config, self.members.size())
    }

    /// Counts another accuser, and gossips the accusation if it shortens the suspicion (Lifeguard,
    /// section IV-B).
    fn confirm(&mut self, key: MemberKey, incarnation: Incarnation, from: &str) {
        let Some(running) = self.suspicions.get_mut(&key).filter(|running| running.wants(from))
        else {
            return self.note_duplicate(key, Counter::ClaimsKnown);
        };
        running.confirm(from);
        self.schedule_suspicion(key);
        self.queue_suspect(key, incarnation, from);
    }

    pub(super) fn declare_dead(&mut self, key: MemberKey, port_closed: bool) {
        let Some(suspicion) = self.suspicions.get(&key) else { return };
        let cause = Cause::SuspicionExpired {
            accusers: suspicion.accusers().to_vec(),
            ran: self.now.since(suspicion.started),
        };
        let lag = suspicion.lag;
        let incarnation = self.members.get(key).incarnation;
        let evidence = Evidence { lag, ..self.evidence(key, incarnation, cause, Via::Own) };
        if port_closed {
            self.closed_ports.note_ended(key);
        }
        let local = self.members.local().profile.clone();
        self.counters.count(Counter::DeathsDeclared);
        // All members may come to this verdict at the same time, so only the observers broadcast it.
        let is_observed = self.observing.members().contains(&key);
        let member = self.members.get(key).profile.clone();
        self.declare(key, State::Dead, incarnation, local.name(), evidence);
        if is_observed {
            let dead = Dead { incarnation, node: member.name(), from: local.name() };
            // Receivers do not check a closed port. But this node may be on the small side of a
            // split, and its broadcast may arrive when that has healed.
            let may_be_split = self.sees_outage();
            self.spread_at_once(Message::Dead(dead), port_closed && !may_be_split);
        }
    }

    /// Refunds the token of an accusation that proved true.
    fn refund_accusation(&mut self, key: MemberKey) {
        let local = self.members.local().profile.name();
        let suspicion = self.suspicions.get(&key);
        if suspicion.is_some_and(|suspicion| suspicion.accusers().iter().any(|by| **by == *local)) {
            self.accusation_budget.refund();
        }
    }

    fn end_suspicion(&mut self, key: MemberKey) {
        if let Some(suspicion) = self.suspicions.remove(&key) {
            self.forget_silence(key);
            self.timers.cancel(Timer::Suspicion(key));
            if let Some((_, seq)) = suspicion.asked {
                self.last_pings.remove(&seq);
            }
        }
    }

    /// Declares a member dead at the address where it no longer answers, and accepts its new one.
    pub(super) fn supersede(
        &mut self,
        key: MemberKey,
        claimed: &Profile,
        incarnation: Incarnation,
        via: Via,
    ) {
        let held = self.members.get(key).belief();
        if held.state.is_live() && incarnation > held.incarnation {
            self.counters.count(Counter::Superseded);
            let cause = Cause::Superseded { at: claimed.address().socket_addr() };
            let evidence = self.evidence(key, held.incarnation, cause, via);
            let local = self.members.local().profile.clone();
            self.declare(key, State::Dead, held.incarnation, local.name(), evidence);
        }
        if incarnation > held.incarnation {
            self.on_alive(&claimed.alive(incarnation), via);
        }
    }

    /// Handles a claim that a member is dead or has left (memberlist's `deadNode`).
    pub(super) fn on_dead(&mut self, dead: &Dead<'_>, via: Via) {
        self.on_dead_at(dead, via, false);
    }

    /// The same with the evidence that the member's machine refused connections.
    pub(super) fn on_dead_at(&mut self, dead: &Dead<'_>, via: Via, port_closed: bool) {
        let Dead { incarnation, node, from } = *dead;
        // memberlist has no message for a goodbye: it is a dead claim from the member itself.
        let state = if from == node { State::Left } else { State::Dead };
        let claim = Belief { incarnation, state };
        let Some(key) = self.members.find(node) else {
            self.counters.count(Counter::ClaimsAboutStrangers);
            // An older alive claim may still arrive, and must not add the member as alive.
            self.add_tombstone(node, claim);
            return;
        };
        if key == MemberKey::LOCAL {
            if state == State::Left {
                // This is not our goodbye, so the other node with our name has left.
                self.name_conflict = None;
            }
            self.on_declared_dead(incarnation, cause_of(state, from), via);
            return;
        }
        let source =
            if port_closed || from == Self::WITHDRAWN { Source::Proof } else { Source::Claim };
        match judge(self.config.rules.beliefs, self.members.get(key).belief(), claim) {
            Judgement::Adopt if state == State::Dead && self.must_check_verdict(key, source) => {
                self.hold_verdict(key, dead, via);
            }
            Judgement::Adopt => {
                let evidence = self.evidence(key, incarnation, cause_of(state, from), via);
                if port_closed {
                    self.closed_ports.note_ended(key);
                } else if from == Self::WITHDRAWN && self.has_observers() {
                    // A resting node ends connections without an ack, although its port is open.
                    self.closed_ports.forget_ended(key);
                } else if state == State::Dead && self.has_ended(key) {
                    // The sender did not vouch for the closed port, but this node has seen it.
                    self.closed_ports.note_ended(key);
                }
                self.declare(key, state, incarnation, from, evidence);
            }
            Judgement::Known => self.note_duplicate(key, Counter::ClaimsKnown),
            Judgement::Stale => self.note_duplicate(key, Counter::ClaimsStale),
        }
    }

    /// Marks a member as dead or left, and gossips the change.
    pub(super) fn declare(
        &mut self,
        key: MemberKey,
        state: State,
        incarnation: Incarnation,
        from: &str,
        evidence: Evidence,
    ) {
        self.refund_accusation(key);
        self.end_suspicion(key);
        let before = self.believe(key, state, incarnation);
        if before.is_live() {
            self.timers.set(Timer::Reap(key), self.now + self.config.reap_time);
            if self.members.dead() > self.members.live_others() {
                // The cluster behind a load balancer or a name may have moved.
                self.seeds.doubt_answers();
            }
            self.start_reconnecting();
        }
        if state == State::Left {
            self.forget_origin(key);
        }
        self.queue_dead(key, incarnation, from);
        let change = match state {
            _ if before == state => Change::Renewed,
            State::Left => Change::Left,
            State::Dead | State::Alive | State::Suspect => Change::Failed,
        };
        self.emit_change(change, key, evidence);
        if self.members.gone() > self.config.max_gone as usize {
            self.reap_early();
        }
    }

    /// Refutes our death by gossip, and directly to the sender, which may not receive our gossip.
    fn on_declared_dead(&mut self, incarnation: Incarnation, cause: Cause, via: Via) {
        let before = self.local_incarnation();
        self.on_accused(incarnation, cause, via);
        if let Via::Packet(from) = via {
            self.show_refutation(from, before);
        }
    }

    /// Handles a claim against this node.
    pub(super) fn on_accused(&mut self, incarnation: Incarnation, cause: Cause, via: Via) {
        if self.leaving != Leaving::No {
            // A refutation would beat the goodbye, and bring this node back.
            self.counters.count(Counter::NewsOfLeaver);
        } else if incarnation < self.local_incarnation() {
            self.counters.count(Counter::ClaimsStale);
        } else if incarnation > self.local_incarnation() || !self.weigh_claim(&cause, via) {
            self.refute(incarnation, cause, via);
        }
    }

    /// Sends a node the refutation of its claim, if the incarnation has risen or is about to.
    pub(super) fn show_refutation(&mut self, to: SocketAddr, before: Incarnation) {
        if self.local_incarnation() > before {
            self.send_refutation(to);
        } else {
            self.show_refutation_later(to);
        }
    }

    /// Answers with an incarnation above the claimed one (SWIM, section 4.2), unless the node rests.
    pub(super) fn refute(&mut self, claimed: Incarnation, cause: Cause, via: Via) {
        if self.is_resting() {
            return self.counters.count(Counter::ClaimsKnown);
        }
        // An old announcement by an earlier process of this node does not mean that we are slow.
        let is_accusation =
            cause != Cause::Announced || self.config.rules.names == Names::FirstComes;
        let evidence = self.evidence(MemberKey::LOCAL, claimed, cause, via);
        let incarnation = self.local_incarnation().max(claimed).next();
        self.raise_incarnation(incarnation);
        self.counters.count(Counter::Refutations);
        if is_accusation {
            self.worsen_health(1);
        }
        self.emit_change(Change::Renewed, MemberKey::LOCAL, evidence.clone());
        self.emit(Event::Refuted { incarnation, evidence });
        if is_accusation {
            let local = self.members.local().profile.clone();
            self.spread_at_once(Message::Alive(local.alive(incarnation)), false);
        }
    }

    pub(super) fn raise_incarnation(&mut self, incarnation: Incarnation) {
        self.believe(MemberKey::LOCAL, State::Alive, incarnation);
        self.members.confirm_profile(MemberKey::LOCAL, incarnation);
        self.queue_alive(MemberKey::LOCAL);
    }

    pub(super) fn queue_alive(&mut self, key: MemberKey) {
        let slot = self.members.get(key);
        let (profile, incarnation) = (&slot.profile, slot.incarnation);
        self.broadcasts.push(key, |out| Message::Alive(profile.alive(incarnation)).encode(out));
    }

    /// Announces a member at a new address, together with the claim that it died or left before.
    /// Without that claim, other nodes would see a conflict.
    fn queue_move(&mut self, key: MemberKey, previous: Belief) {
        let local = self.members.local().profile.clone();
        let slot = self.members.get(key);
        let (profile, incarnation) = (&slot.profile, slot.incarnation);
        let node = profile.name();
        let from = if previous.state == State::Left { node } else { local.name() };
        let mut dead = Vec::new();
        Message::Dead(Dead { incarnation: previous.incarnation, node, from }).encode(&mut dead);
        if !fit_together(profile, &dead) {
            return self.queue_alive(key);
        }
        self.broadcasts.push_pair(
            key,
            |out| out.extend_from_slice(&dead),
            |out| Message::Alive(profile.alive(incarnation)).encode(out),
        );
    }

    /// Gossips that a member is dead or, if the claim is its own, that it has left. If its
    /// announcement is still queued, both are sent together. Otherwise a node that knows neither
    /// would drop the goodbye, and later believe the announcement.
    pub(super) fn queue_dead(&mut self, key: MemberKey, incarnation: Incarnation, from: &str) {
        let slot = self.members.get(key);
        let (profile, announced) = (&slot.profile, slot.profile_incarnation);
        let mut dead = Vec::new();
        Message::Dead(Dead { incarnation, node: profile.name(), from }).encode(&mut dead);
        let is_goodbye = from == profile.name() && self.goodbye_includes_alive();
        if is_goodbye && self.broadcasts.announces(key) && fit_together(profile, &dead) {
            self.broadcasts.push_pair(
                key,
                |out| Message::Alive(profile.alive(announced)).encode(out),
                |out| out.extend_from_slice(&dead),
            );
        } else {
            self.broadcasts.push(key, |out| out.extend_from_slice(&dead));
        }
    }

    /// Returns whether a goodbye is sent together with the announcement of its member.
    pub(super) fn goodbye_includes_alive(&self) -> bool {
        self.config.rules.goodbyes == Goodbyes::Receipted
    }

    pub(super) fn queue_suspect(&mut self, key: MemberKey, incarnation: Incarnation, from: &str) {
        let profile = &self.members.get(key).profile;
        self.broadcasts.push(key, |out| {
            Message::Suspect(Suspect { incarnation, node: profile.name(), from }).encode(out);
        });
    }

    pub(super) fn evidence(
        &self,
        key: MemberKey,
        incarnation: Incarnation,
        cause: Cause,
        via: Via,
    ) -> Evidence {
        let slot = self.members.get(key);
        Evidence {
            incarnation,
            before: Some(slot.state),
            cause,
            via,
            last_ack: slot.last_ack_age(self.now),
            lag: Duration::ZERO,
        }
    }
}

/// Returns the cause of a claim that a member is dead or has left.
fn cause_of(state: State, from: &str) -> Cause {
    if state == State::Left { Cause::Goodbye } else { Cause::Declared { by: from.into() } }
}

/// Returns whether the alive and the dead message about a member fit together into any packet.
fn fit_together(profile: &Profile, dead: &[u8]) -> bool {
    dead.len() + profile.name().len() + profile.meta().len() <= MAX_PAIR
}

const MAX_PAIR: usize = 800;
