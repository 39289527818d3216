//! Presents each suspect to the [detector](crate::detector), and carries out its steps.

use super::Node;
use crate::detector::{self, Case, Conditions, Host, Step};
use crate::members::MemberKey;
use crate::suspicion::Suspicion;
use crate::timers::Timer;
use crate::{Counter, Instant, Wait, WaitReason};

impl Node {
    /// Returns why this suspect is not dead yet, and for how long. `None` if it is not a suspect.
    ///
    /// ```
    /// # fn explain(node: &mingle_proto::Node, now: mingle_proto::Instant) {
    /// if let Some(wait) = node.wait_for("web-7", now) {
    ///     println!("waiting {:?} more, because {}", wait.remaining, wait.reason);
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn wait_for(&self, name: &str, now: Instant) -> Option<Wait> {
        let case = self.case(self.members.find(name)?)?;
        Some(detector::wait(&case, &self.conditions(), &self.config, now))
    }

    fn case(&self, key: MemberKey) -> Option<Case<'_>> {
        let suspicion = self.suspicions.get(&key)?;
        let (host, is_host_confirmed) = if self.has_ended(key) {
            (Host::Refuses, self.is_refusal_repeated(key))
        } else {
            self.silence_of(key).unwrap_or((Host::Unknown, false))
        };
        let local = self.members.local().profile.name();
        let is_own_word =
            suspicion.is_unconfirmed() && suspicion.accusers().iter().all(|by| **by == *local);
        Some(Case { suspicion, host, is_host_confirmed, is_own_word })
    }

    fn conditions(&self) -> Conditions {
        Conditions {
            load: self.load(),
            is_starved: self.is_starved(),
            is_unwell: self.awareness.score() > 0,
            is_resting: self.is_resting(),
            suspects: self.suspicions.len(),
            live: self.members.live(),
        }
    }

    fn next_step(&self, key: MemberKey) -> Option<Step> {
        Some(detector::decide(&self.case(key)?, &self.conditions(), &self.config, self.now))
    }

    /// Sets the timer of a suspect after its facts have changed, but never in the past: that would look
    /// like lag.
    pub(super) fn schedule_suspicion(&mut self, key: MemberKey) {
        let before = self.timers.deadline(Timer::Suspicion(key));
        let at = match self.next_step(key) {
            None => return,
            Some(Step::WaitUntil(at)) => at,
            Some(_) => before.map_or(self.now, |before| before.min(self.now)),
        };
        self.timers.set(Timer::Suspicion(key), at);
    }

    pub(super) fn on_suspicion_timeout(&mut self, key: MemberKey) {
        while let Some(step) = self.next_step(key) {
            match step {
                Step::WaitUntil(at) => return self.timers.set(Timer::Suspicion(key), at),
                Step::Check => self.check_suspect(key),
                Step::Reopen => self.reopen(key, |_| {}),
                Step::DoubtHost => self.forget_host(key),
                Step::Extend => self.grant_minimum(key),
                Step::RepeatAccusation => self.repeat_accusation(key),
                Step::Declare(reason) => {
                    if reason == WaitReason::SilentHost {
                        self.counters.count(Counter::MachinesSilent);
                    }
                    self.declare_dead(key, reason == WaitReason::Restart);
                }
            }
        }
    }

    fn check_suspect(&mut self, key: MemberKey) {
        let seq = self.send_last_ping(key);
        self.try_port_again(key, seq);
        self.try_silent_host_again(key);
        if let Some(suspicion) = self.suspicions.get_mut(&key) {
            suspicion.asked = Some((self.now, seq));
        }
    }

    /// Forgets the last check of a suspect, and then changes its suspicion.
    fn reopen(&mut self, key: MemberKey, change: impl FnOnce(&mut Suspicion)) {
        let Some(suspicion) = self.suspicions.get_mut(&key) else { return };
        if let Some((_, seq)) = suspicion.asked.take() {
            self.last_pings.remove(&seq);
        }
        change(suspicion);
    }

    fn forget_host(&mut self, key: MemberKey) {
        self.forget_refusals(key);
        self.forget_silence(key);
    }

    fn grant_minimum(&mut self, key: MemberKey) {
        let now = self.now;
        self.forget_host(key);
        self.reopen(key, |suspicion| suspicion.extend(now));
    }

    fn repeat_accusation(&mut self, key: MemberKey) {
        let (now, local) = (self.now, self.members.local().profile.clone());
        self.reopen(key, |suspicion| suspicion.repeat(now));
        self.counters.count(Counter::SuspicionsRetold);
        self.queue_suspect(key, self.members.get(key).incarnation, local.name());
    }

    /// Extends the suspicion of a member that answered the last ping. Only a refutation ends it,
    /// because others have received the accusation too.
    pub(super) fn extend_suspicion(&mut self, key: MemberKey) {
        self.members.record_contact(key, self.now);
        if self.suspicions.contains_key(&key) {
            self.counters.count(Counter::Spared);
        }
        self.grant_minimum(key);
        self.schedule_suspicion(key);
    }
}
