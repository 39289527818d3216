//! Finds out whether this node flaps: it dies again and again, or is accused all the time while its
//! packets get lost. It asks other members before it believes either.

use std::net::SocketAddr;

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

use super::Node;
use super::resting::MEMORY;
use crate::timers::Timer;
use crate::{Cause, Instant, RestReason, Via};

/// The number of questions in a consultation. In a small cluster, each member gets several.
const QUESTIONS: usize = 16;
/// With at most so many answers, the node loses its packets.
const FEW_ANSWERS: usize = 6;
/// The node never relies on fewer members or answers.
const LEAST_ANSWERS: usize = 2;
/// The number of accusations in a row that make a node check its own connection.
const ACCUSATIONS: u32 = 3;

/// The recent deaths and accusations of this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Flapping {
    /// The last death that others confirmed, or the end of the last rest.
    pub(super) died: Option<Instant>,
    /// The start of the last probe that got an answer.
    pub(super) in_touch: Option<Instant>,
    streak: Option<Streak>,
    consultation: Option<Consultation>,
    /// The end of the last pause of over a probe interval. Checkpoints append it separately.
    #[serde(skip)]
    pub(crate) woke: Option<Instant>,
    /// `true` if the metadata has changed since the last answered probe, or the end of an outage.
    /// Checkpoints append it separately.
    #[serde(skip)]
    pub(crate) has_announced: bool,
}

/// Accusations without a long pause between them.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Streak {
    first: Instant,
    last: Instant,
    count: u32,
}

/// Questions to several members at once.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Consultation {
    /// `true` once its timer has fired. The time alone does not end it, because a node that was
    /// paused must first read the answers that wait.
    is_due: bool,
    /// The numbers of the questions without an answer.
    open: Vec<u32>,
    /// The number of answers from members that are well.
    well: usize,
    /// The number of those that consider this node dead.
    dead: usize,
    /// The address of the last member that answered.
    witness: Option<SocketAddr>,
    /// `true` if a streak of accusations was the reason to ask.
    is_accused: bool,
    verdict: Option<Verdict>,
}

/// A claim that this node is or may be dead. Its refutation waits for the answers, because it would bring the
/// node back into all views.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Verdict {
    incarnation: Incarnation,
    cause: Cause,
    via: Via,
    /// A node that may not receive the refutation by gossip.
    show_to: Option<SocketAddr>,
}

impl Node {
    /// Looks at a claim against the present incarnation, and returns whether its refutation must
    /// wait. Claims about earlier processes and goodbyes are no signs of flapping.
    pub(super) fn weigh_claim(&mut self, cause: &Cause, via: Via) -> bool {
        if self.is_resting() || self.postponed().is_some() {
            return true;
        }
        let may_be_dead = match cause {
            Cause::Declared { .. } | Cause::HeardDown { state: State::Dead } => true,
            Cause::Accused { .. } | Cause::HeardDown { .. } if self.extend_streak() => false,
            // After a pause or an outage, the accusation waits in a socket in front of the verdict.
            Cause::Accused { .. } | Cause::HeardDown { .. } if self.is_out_of_touch() => true,
            _ => return false,
        };
        let incarnation = self.local_incarnation();
        let Some(consultation) = self.consult() else { return false };
        if may_be_dead {
            let cause = cause.clone();
            consultation.verdict = Some(Verdict { incarnation, cause, via, show_to: None });
        } else {
            consultation.is_accused = true;
        }
        may_be_dead
    }

    /// Notes new metadata. Its incarnation ends a death without a refutation, and no member mentions
    /// that death afterwards. An outage may have ended unnoticed, so the node asks before it gossips.
    pub(super) fn note_announcement(&mut self) {
        self.flapping.has_announced = true;
        if self.is_out_of_touch() && !self.is_resting() {
            self.consult();
        }
    }

    /// Asks again at the first sign of life after an outage in which the metadata changed.
    pub(super) fn look_for_hidden_death(&mut self) {
        if self.flapping.has_announced && self.is_out_of_touch() && !self.is_resting() {
            self.flapping.has_announced = false;
            self.consult();
        }
    }

    /// Returns whether a whole suspicion may have passed since a member last answered this node.
    pub(super) fn is_out_of_touch(&self) -> bool {
        self.flapping.in_touch.is_some_and(|at| self.now.since(at) >= self.suspicion_bounds().min)
    }

    /// Returns whether this process has just been paused. Drivers read packets before they fire
    /// timers, so the only sign may be a timer that is still overdue.
    fn has_just_woken(&self) -> bool {
        self.flapping.woke.is_some_and(|at| self.now.since(at) <= self.suspicion_bounds().min)
            || self.timers.next().is_some_and(|at| self.now.since(at) > self.config.probe_interval)
    }

    fn postponed(&mut self) -> Option<&mut Verdict> {
        let present = self.local_incarnation();
        let verdict = self.flapping.consultation.as_mut()?.verdict.as_mut();
        verdict.filter(|verdict| verdict.incarnation == present)
    }

    /// Notes a node that must get the refutation directly, if one is postponed.
    pub(super) fn show_refutation_later(&mut self, to: SocketAddr) {
        if let Some(verdict) = self.postponed() {
            verdict.show_to.get_or_insert(to);
        }
    }

    /// Counts an accusation, and returns whether they have come for long enough to be no accident.
    fn extend_streak(&mut self) -> bool {
        let (now, rest_time) = (self.now, self.config.rest_time);
        let running = self.flapping.streak.filter(|it| now.since(it.last) <= rest_time / 2);
        let Streak { first, count, .. } =
            running.unwrap_or(Streak { first: now, last: now, count: 0 });
        let count = count.saturating_add(1);
        self.flapping.streak = Some(Streak { first, last: now, count });
        count >= ACCUSATIONS && now.since(first) >= rest_time / 6
    }

    /// Returns the running consultation, or starts one. `None` if this node could not rest anyway.
    fn consult(&mut self) -> Option<&mut Consultation> {
        if self.flapping.consultation.is_none() && self.may_rest() {
            let witnesses = self.pick_witnesses(QUESTIONS);
            if witnesses.len() < LEAST_ANSWERS {
                return None;
            }
            let asked = witnesses.iter().cycle().take(QUESTIONS);
            let open = asked.map(|&witness| self.ask_opinion(witness)).collect();
            self.timers.set(Timer::Rest, self.now + self.config.probe_timeout);
            self.flapping.consultation = Some(Consultation {
                is_due: false,
                open,
                well: 0,
                dead: 0,
                witness: None,
                is_accused: false,
                verdict: None,
            });
        }
        self.flapping.consultation.as_mut()
    }

    pub(super) fn on_consultation_answer(
        &mut self,
        from: SocketAddr,
        number: u32,
        is_well: bool,
        sees_dead: bool,
    ) {
        let Some(consultation) = &mut self.flapping.consultation else { return };
        let Some(index) = consultation.open.iter().position(|&open| open == number) else { return };
        consultation.open.swap_remove(index);
        consultation.well += usize::from(is_well);
        consultation.dead += usize::from(is_well && sees_dead);
        consultation.witness = Some(from);
    }

    /// Marks the consultation as over. It is concluded at the end of the step, where a resting node
    /// does its work too.
    pub(super) fn on_rest_timeout(&mut self) {
        if let Some(consultation) = &mut self.flapping.consultation {
            consultation.is_due = true;
        }
    }

    /// Decides as soon as most members have answered, or when the time is up.
    pub(super) fn conclude_consultation(&mut self) {
        let now = self.now;
        let is_over = |it: &mut Consultation| it.open.len() < QUESTIONS / 2 || it.is_due;
        let Some(consultation) = self.flapping.consultation.take_if(is_over) else { return };
        self.timers.cancel(Timer::Rest);
        let Consultation { open, well, dead, witness, is_accused, verdict, .. } = consultation;
        let answers = QUESTIONS - open.len();
        let most_say = |count: usize| answers >= LEAST_ANSWERS && 2 * count > answers;
        let incarnation = self.local_incarnation();
        let hidden = witness.filter(|_| !is_accused && most_say(dead)).map(|from| Verdict {
            incarnation,
            cause: Cause::HeardDown { state: State::Dead },
            via: Via::Packet(from),
            show_to: None,
        });
        let verdict = verdict.or(hidden).filter(|verdict| verdict.incarnation == incarnation);
        let memory = self.config.rest_time.saturating_mul(MEMORY);
        // A rest waits for the network to work, which says nothing about the next pause.
        let has_died = verdict.is_some() && most_say(dead) && !self.has_just_woken();
        let died_again = has_died && self.flapping.died.is_some_and(|at| now.since(at) <= memory);
        if has_died {
            self.flapping.died = Some(now);
        }
        let loses_packets =
            is_accused && most_say(well) && answers <= FEW_ANSWERS && !self.is_starved();
        let reason = match (died_again, loses_packets) {
            (true, _) => Some(RestReason::Deaths),
            (false, true) => Some(RestReason::Loss),
            (false, false) => None,
        };
        if let Some((reason, witness)) = reason.zip(witness).filter(|_| self.may_rest()) {
            self.flapping.streak = None;
            self.begin_rest(reason, witness);
        } else if let Some(verdict) = verdict.filter(|_| self.leaving == super::Leaving::No) {
            self.refute(verdict.incarnation, verdict.cause, verdict.via);
            if let Some(to) = verdict.show_to {
                self.send_refutation(to);
            }
        }
    }
}
