//! Leaves the cluster, and has the goodbye confirmed.
//!
//! Gossip alone does not show whether a goodbye was received, and in a large cluster it may stay in
//! the queue until the timeout. So it is also sent to a few members together with a ping, and their
//! acks confirm it.

use std::collections::BTreeSet;
use std::sync::Arc;

use mingle_wire::{Alive, Dead, Message, NodeState, PushPull, State};
use serde::{Deserialize, Serialize};

use super::Node;
use super::exchanges::Purpose;
use super::inquiries::NameConflict;
use super::writing::Intent;
use crate::law::Belief;
use crate::members::{MemberKey, Slot};
use crate::timers::Timer;
use crate::{Cause, Change, Done, Goodbyes, Instant, Profile, RequestError, RequestId, Via};

/// The number of members that have to confirm a goodbye.
const CONFIRMATIONS: usize = 3;

/// The progress of leaving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Leaving {
    /// Not requested.
    No,
    /// The goodbye is being sent.
    InProgress(PendingGoodbye),
    /// Finished, with or without confirmation.
    Finished,
}

/// A goodbye that is being sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingGoodbye {
    request: RequestId,
    since: Instant,
    asked: BTreeSet<MemberKey>,
    /// The number of asked members that have neither confirmed it nor timed out.
    pending: usize,
    confirmed_by: Vec<Arc<str>>,
    /// `true` once a push/pull was tried as the last resort.
    tried_push_pull: bool,
}

impl Node {
    /// Sets the bit in our version bytes that asks others to send no new work.
    pub(super) fn announce_leaving(&mut self, request: RequestId, broadcasts: bool) {
        if self.leaving != Leaving::No {
            return self.complete(request, Err(RequestError::Leaving));
        }
        let held = self.members.local().profile.clone();
        if let Some(versions) = held.versions().leaving().filter(|new| *new != held.versions()) {
            // A member that has yet to learn of this node would ignore its notice.
            let broadcasts = broadcasts || self.broadcasts.contains(MemberKey::LOCAL);
            let before = self.local_incarnation();
            let incarnation = before.next();
            let alive = Alive { versions, ..held.alive(incarnation) };
            let evidence = self.evidence(MemberKey::LOCAL, incarnation, Cause::Announced, Via::Own);
            let profile = Profile::of(&alive, alive.address.port);
            self.members.set_profile(MemberKey::LOCAL, profile, before);
            self.raise_incarnation(incarnation);
            self.emit_change(Change::Updated, MemberKey::LOCAL, evidence);
            // The goodbye may follow soon, and gossip would not get far ahead of it.
            if broadcasts {
                self.spread_at_once(Message::Alive(alive), false);
            }
        }
        self.complete(request, Ok(Done::MetaSet));
    }

    pub(super) fn leave(&mut self, request: RequestId) {
        if self.leaving != Leaving::No {
            return self.complete(request, Err(RequestError::Leaving));
        }
        let incarnation = self.local_incarnation();
        // Other members know another node by our name, and would take this for its goodbye.
        if let Some(NameConflict { at, .. }) =
            self.current_name_conflict().filter(|_| !self.is_known_to_others)
        {
            self.leaving = Leaving::Finished;
            self.forget_all_inquiries();
            return self.complete(request, Err(RequestError::NameHeld { at }));
        }
        let evidence = self.evidence(MemberKey::LOCAL, incarnation, Cause::Goodbye, Via::Own);
        let belief = Belief { incarnation, state: State::Left };
        self.members.set_belief(MemberKey::LOCAL, belief, self.now, &mut self.rng);
        let local = self.members.local().profile.clone();
        self.queue_dead(MemberKey::LOCAL, incarnation, local.name());
        self.emit_change(Change::Left, MemberKey::LOCAL, evidence);
        if self.members.live_others() == 0 {
            self.leaving = Leaving::Finished;
            return self.complete(request, Ok(Done::Left { confirmed: Vec::new() }));
        }
        self.leaving = Leaving::InProgress(PendingGoodbye {
            request,
            since: self.now,
            asked: BTreeSet::new(),
            pending: 0,
            confirmed_by: Vec::new(),
            tried_push_pull: false,
        });
        self.timers.set(Timer::Gossip, self.now);
        self.forget_all_inquiries();
        match self.config.rules.goodbyes {
            Goodbyes::Sent => self.timers.set(Timer::Leave, self.now + self.config.leave_timeout),
            Goodbyes::Receipted => {
                // The other half is for a push/pull, in case no member confirms the goodbye.
                self.timers.set(Timer::Leave, self.now + self.config.leave_timeout / 2);
                self.request_confirmations();
            }
        }
    }

    /// Marks a dead member as left, because it cannot say goodbye itself. If it is alive after all,
    /// it refutes this like any other claim.
    pub(super) fn force_leave(&mut self, request: RequestId, name: &str) {
        if self.leaving != Leaving::No {
            return self.complete(request, Err(RequestError::Leaving));
        }
        let key = self.members.find(name);
        let held = key.map(|key| (key, self.members.get(key).belief()));
        let result = match held {
            Some((_, Belief { state: State::Left, .. })) => Ok(Done::ForcedOut),
            Some((key, Belief { state: State::Dead, incarnation })) => {
                let evidence = self.evidence(key, incarnation, Cause::Forced, Via::Own);
                self.declare(key, State::Left, incarnation, name, evidence);
                // A member that gossip misses would wait for its next push/pull.
                let goodbye = Dead { incarnation, node: name, from: name };
                self.spread_at_once(Message::Dead(goodbye), false);
                Ok(Done::ForcedOut)
            }
            Some((_, Belief { state: State::Alive | State::Suspect, .. })) | None => {
                let state = held.map(|(_, belief)| belief.state);
                Err(RequestError::NotDead { name: name.into(), state })
            }
        };
        self.complete(request, result);
    }

    /// Sends the goodbye to one more member for each missing confirmation. If all members have been
    /// asked and no answer is pending, it continues without further confirmations.
    fn request_confirmations(&mut self) {
        let Leaving::InProgress(goodbye) = &self.leaving else { return };
        let missing = CONFIRMATIONS.saturating_sub(goodbye.confirmed_by.len() + goodbye.pending);
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let asked = &goodbye.asked;
        let pass = |key: MemberKey, slot: &Slot| slot.state.is_live() && !asked.contains(&key);
        self.members.pick(&mut self.rng, missing, pass, &mut chosen);
        if asked.is_empty() && self.has_observers() {
            // The observers would take the closed port for a crash, sooner than busy gossip arrives.
            let observers = self.other_observers(MemberKey::LOCAL);
            chosen.retain(|key| !observers.contains(key));
            chosen.splice(..0, observers);
            chosen.truncate(missing);
        }
        for &key in &chosen {
            self.send_goodbye(key);
        }
        if let Leaving::InProgress(goodbye) = &mut self.leaving {
            goodbye.asked.extend(&chosen);
            goodbye.pending += chosen.len();
            if goodbye.pending == 0 {
                self.on_all_asked();
            }
        }
        self.scratch.chosen = chosen;
    }

    pub(super) fn on_goodbye_confirmed(&mut self, from: MemberKey) {
        let is_known = self.members.contains(from);
        self.count_confirmation(is_known.then(|| self.members.get(from).profile.name().into()));
    }

    /// Handles the view that confirms a goodbye on a stream. Another node may have taken over the
    /// address of the member that was asked, so the name comes from the view.
    pub(super) fn on_goodbye_view(&mut self, asked: MemberKey, view: &PushPull<'_>) {
        if !self.members.contains(asked) {
            return self.on_goodbye_confirmed(asked);
        }
        let address = self.members.get(asked).profile.address();
        let there = view.records().flatten().filter(|it| it.alive.address.same_endpoint(&address));
        // A mingle node lists itself first, even while it leaves. Other nodes use any order.
        let is_mingle = |record: &NodeState<'_>| record.alive.versions.dialect().is_some();
        let owner = there.min_by_key(|record| !is_mingle(record) && record.state != State::Alive);
        self.count_confirmation(owner.map(|record| record.alive.node.into()));
    }

    fn count_confirmation(&mut self, by: Option<Arc<str>>) {
        let Leaving::InProgress(goodbye) = &mut self.leaving else { return };
        goodbye.pending = goodbye.pending.saturating_sub(1);
        goodbye.confirmed_by.extend(by);
        if goodbye.confirmed_by.len() >= CONFIRMATIONS || goodbye.pending == 0 {
            self.request_confirmations();
        }
    }

    pub(super) fn on_goodbye_unanswered(&mut self) {
        if let Leaving::InProgress(goodbye) = &mut self.leaving {
            goodbye.pending = goodbye.pending.saturating_sub(1);
            self.request_confirmations();
        }
    }

    /// Finishes if any member has confirmed the goodbye. Otherwise it sends our whole view to one
    /// member on a stream, because packets may not get through.
    fn on_all_asked(&mut self) {
        let Leaving::InProgress(goodbye) = &mut self.leaving else { return };
        if !goodbye.confirmed_by.is_empty() {
            return self.finish_leaving();
        }
        if goodbye.tried_push_pull {
            return;
        }
        goodbye.tried_push_pull = true;
        let end = goodbye.since + self.config.leave_timeout;
        self.timers.set(Timer::Leave, end);
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        // This node would respond in the place of a former owner of its own address.
        let own = self.members.local().profile.address().socket_addr();
        let pass =
            |_, slot: &Slot| slot.state.is_live() && slot.profile.address().socket_addr() != own;
        self.members.pick(&mut self.rng, 1, pass, &mut chosen);
        if let Some(&with) = chosen.first()
            && let Some(exchange) = self.open(Purpose::Goodbye { with })
        {
            let to = self.members.get(with).profile.address().socket_addr();
            self.intents.push_back(Intent::PushPull { exchange, to, join: false });
        }
        self.scratch.chosen = chosen;
    }

    fn finish_leaving(&mut self) {
        let Leaving::InProgress(goodbye) = std::mem::replace(&mut self.leaving, Leaving::Finished)
        else {
            return;
        };
        self.timers.cancel(Timer::Leave);
        let PendingGoodbye { request, since, asked, confirmed_by, .. } = goodbye;
        let result = if confirmed_by.is_empty() && self.config.rules.goodbyes == Goodbyes::Receipted
        {
            let (waited, asked) = (self.now.since(since), asked.len());
            Err(RequestError::LeaveUnconfirmed { waited, asked })
        } else {
            Ok(Done::Left { confirmed: confirmed_by })
        };
        self.complete(request, result);
    }

    /// Finishes after the last transmission of the goodbye, if the rules need no confirmation.
    pub(super) fn finish_if_sent(&mut self) {
        let is_sent = !self.broadcasts.contains(MemberKey::LOCAL);
        if is_sent
            && self.config.rules.goodbyes == Goodbyes::Sent
            && matches!(self.leaving, Leaving::InProgress(_))
        {
            self.finish_leaving();
        }
    }

    pub(super) fn on_leave_timeout(&mut self) {
        let Leaving::InProgress(goodbye) = &self.leaving else { return };
        match self.config.rules.goodbyes {
            Goodbyes::Receipted if !goodbye.tried_push_pull => self.on_all_asked(),
            Goodbyes::Receipted => self.finish_leaving(),
            Goodbyes::Sent => {
                let (request, waited) = (goodbye.request, self.now.since(goodbye.since));
                self.leaving = Leaving::Finished;
                let error = RequestError::LeaveUnconfirmed { waited, asked: 0 };
                self.complete(request, Err(error));
            }
        }
    }
}
