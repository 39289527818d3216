//! Checks many members concurrently after a sign that more than one has failed.
//!
//! Probes and gossip assume that most members work. After a mass failure, the observers and helpers
//! of a dead member are dead too, and most gossip is lost. So each survivor collects its own evidence,
//! and sends its accusations directly to members that respond.
//!
//! A survey begins with a sample, and continues with all members only if a third of the sample is
//! missing. It ends without an accusation as soon as a round has no response, because the fault may
//! then be local, or fewer than a third stay missing, as with packet loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_wire::{Incarnation, SeqNo};
use serde::{Deserialize, Serialize};

use super::writing::Intent;
use super::{Leaving, Node};
use crate::members::MemberKey;
use crate::suspicion::Suspicion;
use crate::timers::Timer;
use crate::{Cause, Instant, ProbeReport, StreamPing, Via};

/// The number of members in a sample.
const SAMPLED: usize = 12;
/// With this many running members that refuse connections, the cause is a firewall.
const FIREWALLED: usize = 2;
/// The most members in a survey. In a larger cluster, each node checks those before it on the ring.
const MAX_SURVEYED: usize = 128;
/// The most connections to missing members in one round. Each can stay open for the whole round.
const DIALS_PER_ROUND: usize = 32;
/// The number of responsive members that are pinged again in each round, and receive the accusations.
const WITNESSES: usize = 3;
/// The number of missed rounds after which a member with a closed port is accused.
const ROUNDS_IF_CLOSED: u32 = 2;
/// The same for all other members. It leaves enough rounds to connect to each of them.
const ROUNDS_IF_SILENT: u32 = 6;
/// The number of probe intervals after an inconclusive survey in which only samples are taken.
const PAUSE_INTERVALS: u32 = 3;

/// The running survey, and the results of earlier ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Surveys {
    running: Option<Survey>,
    paused_until: Option<Instant>,
    /// The suspects that a survey has accused. Later surveys skip them.
    accused: BTreeSet<MemberKey>,
    /// The members that refused a connection but responded to a packet, in the last sample.
    firewalled: BTreeSet<MemberKey>,
    /// The time at which a member last responded to this node.
    last_response: Option<Instant>,
    is_isolated: bool,
    /// The time of the last sample. Checkpoints append it separately.
    #[serde(skip)]
    pub(crate) last_start: Option<Instant>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Survey {
    scope: Scope,
    began: Instant,
    /// The number of the running round, from 1. Each round lasts for `probe_timeout`.
    round: u32,
    /// `true` if a member has responded in this round.
    has_response: bool,
    /// `true` if the survey has accused a member.
    has_accused: bool,
    /// By the number of the member's pings. Nearer members on the ring come first.
    checks: BTreeMap<SeqNo, Check>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Scope {
    /// A few random members, for one round.
    Sample,
    /// All members, while a third of them are missing.
    All,
    /// The members that an earlier survey found responsive, because an outage takes time to spread.
    Survivors,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Check {
    member: MemberKey,
    incarnation: Incarnation,
    has_responded: bool,
    stream: StreamPing,
}

impl Survey {
    fn missing(&self) -> impl Iterator<Item = (SeqNo, Check)> {
        self.checks.iter().filter(|(_, check)| !check.has_responded).map(|(&seq, &it)| (seq, it))
    }

    fn witnesses(&self) -> impl Iterator<Item = (SeqNo, MemberKey)> {
        let responsive = self.checks.iter().filter(|(_, check)| check.has_responded);
        responsive.map(|(&seq, check)| (seq, check.member)).take(WITNESSES)
    }

    fn shows_outage(&self) -> bool {
        let missing = self.missing().count();
        match self.scope {
            Scope::Sample | Scope::All => missing >= 2 && 3 * missing >= self.checks.len(),
            Scope::Survivors => missing > 0,
        }
    }
}

impl Node {
    /// Returns whether a probe has failed, and no member has responded to this node since that
    /// probe began. The fault may then be in this node's own network.
    #[must_use]
    pub const fn is_isolated(&self) -> bool {
        self.surveys.is_isolated
    }

    /// Returns whether a third of the members may be out of this node's reach: they are suspect or
    /// recently gone, a survey misses them, or one has just ended without a result.
    pub(super) fn sees_outage(&self) -> bool {
        let is_alarmed = |it: &Survey| it.scope != Scope::Sample || it.shows_outage();
        let down = self.members.size() - self.members.live() + self.suspicions.len();
        down >= 2 && 3 * down >= self.members.size()
            || self.surveys.running.as_ref().is_some_and(is_alarmed)
            || self.are_surveys_paused()
    }

    fn are_surveys_paused(&self) -> bool {
        self.surveys.paused_until.is_some_and(|until| self.now < until)
    }

    /// Notes that a member has responded to a ping, directly or through a helper.
    pub(super) const fn note_response(&mut self) {
        (self.surveys.last_response, self.surveys.is_isolated) = (Some(self.now), false);
    }

    /// Notes that neither the target nor a helper responded to the probe that began at `sent`.
    pub(super) fn note_no_response(&mut self, sent: Instant) {
        self.surveys.is_isolated = self.surveys.last_response.is_none_or(|at| at <= sent);
    }

    /// Returns whether a refusal by this member is more likely the work of a firewall than of a crash:
    /// running members refuse connections too, or no member has responded since it became a suspect.
    pub(super) fn suspects_firewall(&self, key: MemberKey) -> bool {
        let is_unheard = |it: &Suspicion| self.surveys.last_response <= Some(it.started);
        self.surveys.firewalled.len() >= FIREWALLED
            || self.is_isolated()
                && self.members.live_others() > FIREWALLED
                && self.suspicions.get(&key).is_some_and(is_unheard)
    }

    /// Checks a sample of the members, unless a survey is running. `failed` has just failed a check.
    pub(super) fn start_survey(&mut self, failed: MemberKey) {
        if self.surveys.running.is_some() || !self.may_survey() {
            return;
        }
        // Slow members look like an outage, and the connections of all surveys would keep them slow.
        let is_recent = |at| self.now.since(at) < self.suspicion_bounds().min;
        if self.has_slow_members()
            && self.surveys.last_start.is_some_and(is_recent)
            && !self.was_refused(failed)
        {
            return;
        }
        self.surveys.last_start = Some(self.now);
        self.surveys.accused.retain(|key| self.suspicions.contains_key(key));
        self.surveys.firewalled.clear();
        let mut sample = Vec::new();
        let pass = |key, _: &_| key != failed && !self.surveys.accused.contains(&key);
        self.members.pick(&mut self.rng, SAMPLED, pass, &mut sample);
        self.survey(Scope::Sample, sample);
    }

    fn may_survey(&self) -> bool {
        self.has_observers() && self.leaving == Leaving::No && !self.is_resting()
    }

    fn survey_all(&mut self, scope: Scope) {
        let before = self.predecessors(MAX_SURVEYED).into_iter();
        let members = before.filter(|key| !self.surveys.accused.contains(key)).collect();
        self.survey(scope, members);
    }

    fn survey(&mut self, scope: Scope, members: Vec<MemberKey>) {
        let check = |member| {
            let (incarnation, stream) =
                (self.members.get(member).incarnation, StreamPing::NotTried);
            (self.next_inquiry(), Check { member, incarnation, has_responded: false, stream })
        };
        let checks: BTreeMap<_, _> = members.into_iter().map(check).collect();
        if !checks.is_empty() {
            let (began, has_response, has_accused) = (self.now, false, false);
            self.start_round(Survey { scope, began, round: 0, has_response, has_accused, checks });
        }
    }

    fn start_round(&mut self, mut survey: Survey) {
        (survey.round, survey.has_response) = (survey.round + 1, false);
        let witnesses: Vec<_> = survey.witnesses().collect();
        for &(seq, member) in &witnesses {
            self.ping_without_claims(member, seq);
            self.inquire_on_stream(member, seq);
        }
        // The first round of a large survey saves connections to the members that respond to packets.
        let is_too_early = survey.round == 1 && survey.checks.len() > DIALS_PER_ROUND;
        let mut dials = if is_too_early { 0 } else { DIALS_PER_ROUND };
        let asks_helpers = self.config.indirect_checks > 0
            && matches!(survey.round, ROUNDS_IF_CLOSED | ROUNDS_IF_SILENT);
        let mut helpers = witnesses.iter().filter(|_| asks_helpers).cycle();
        for (&seq, check) in survey.checks.iter_mut().filter(|(_, check)| !check.has_responded) {
            let target = check.member;
            self.ping_without_claims(target, seq);
            if let Some(&(_, helper)) = helpers.next() {
                self.intents.push_back(Intent::IndirectPing { helper, target, seq, nack: false });
            }
            if check.stream == StreamPing::NotTried && dials > 0 && self.config.stream_pings {
                (check.stream, dials) = (StreamPing::Silent, dials - 1);
                self.inquire_on_stream(target, seq);
            }
        }
        self.timers.set(Timer::Survey, self.now + self.config.probe_timeout);
        self.surveys.running = Some(survey);
    }

    /// Gossip in these pings would be wasted on dead members, and under packet loss it would spread
    /// a false accusation faster than its refutation.
    pub(super) fn ping_without_claims(&mut self, target: MemberKey, seq: SeqNo) {
        let profile = &self.members.get(target).profile;
        let (to, node) = (profile.address().socket_addr(), profile.name().into());
        self.intents.push_back(Intent::BarePing { to, seq, node });
    }

    /// Returns the member to which the survey sends pings with this number.
    pub(super) fn surveyed(&self, seq: SeqNo) -> Option<MemberKey> {
        Some(self.surveys.running.as_ref()?.checks.get(&seq)?.member)
    }

    /// Handles an ack if it belongs to the survey, and returns whether it does.
    pub(super) fn on_survey_ack(&mut self, seq: SeqNo) -> bool {
        let is_known = self.update_check(seq, |check| check.has_responded = true);
        if let Some(survey) = &mut self.surveys.running {
            survey.has_response |= is_known;
        }
        is_known
    }

    /// Handles a closed port if the connection belongs to the survey, and returns whether it does.
    pub(super) fn on_survey_refused(&mut self, seq: SeqNo) -> bool {
        self.update_check(seq, |check| check.stream = StreamPing::Failed)
    }

    fn update_check(&mut self, seq: SeqNo, update: impl FnOnce(&mut Check)) -> bool {
        let Surveys { running, firewalled, .. } = &mut self.surveys;
        let Some(survey) = running else { return false };
        // In later rounds, a member may have crashed between its response and the refusal.
        let is_sample = survey.scope == Scope::Sample;
        let Some(check) = survey.checks.get_mut(&seq) else { return false };
        update(check);
        if is_sample && check.has_responded && check.stream == StreamPing::Failed {
            firewalled.insert(check.member);
        }
        true
    }

    /// Ends a round.
    pub(super) fn on_survey_timeout(&mut self) {
        self.schedule_refused();
        let Some(mut survey) = self.surveys.running.take().filter(|_| self.may_survey()) else {
            return;
        };
        if survey.scope == Scope::Sample {
            return self.finish_sample(&survey);
        }
        if !survey.has_response || !survey.has_accused && !survey.shows_outage() {
            return self.pause_surveys();
        }
        self.accuse_missing(&mut survey);
        if survey.missing().next().is_some() {
            self.start_round(survey);
        } else if survey.scope == Scope::All {
            self.survey_all(Scope::Survivors);
        }
    }

    fn finish_sample(&mut self, sample: &Survey) {
        if sample.shows_outage() && !self.are_surveys_paused() {
            self.survey_all(Scope::All);
        }
    }

    /// Accuses the members that have missed enough rounds, and removes them from the survey.
    fn accuse_missing(&mut self, survey: &mut Survey) {
        let witnesses: Vec<_> = survey.witnesses().map(|(_, member)| member).collect();
        let missing: Vec<_> = survey.missing().collect();
        for (seq, Check { member, incarnation, stream, .. }) in missing {
            let is_closed = stream == StreamPing::Failed && !self.suspects_firewall(member);
            if survey.round < if is_closed { ROUNDS_IF_CLOSED } else { ROUNDS_IF_SILENT } {
                continue;
            }
            survey.checks.remove(&seq);
            survey.has_accused = true;
            if !self.is_live(member) || self.members.get(member).incarnation != incarnation {
                continue;
            }
            let report = ProbeReport {
                waited: self.now.since(survey.began),
                helpers: self.config.indirect_checks.min(1),
                nacks_expected: 0,
                nacks: 0,
                stream,
                health: self.awareness.score(),
            };
            self.accuse(member, incarnation, Cause::ProbeFailed(report), Via::Own, Duration::ZERO);
            self.surveys.accused.insert(member);
            if is_closed {
                self.accept_refusal(member);
                self.schedule_suspicion(member);
            }
            self.send_doubt(member, incarnation, &witnesses);
        }
    }

    /// Ends the running survey without a result, and allows only samples for a while.
    pub(super) fn pause_surveys(&mut self) {
        self.surveys.running = None;
        self.timers.cancel(Timer::Survey);
        let pause = self.config.probe_interval.saturating_mul(PAUSE_INTERVALS);
        self.surveys.paused_until = Some(self.now + pause);
    }

    /// Removes a member that is being reaped.
    pub(super) fn forget_surveyed(&mut self, key: MemberKey) {
        self.surveys.accused.remove(&key);
        if let Some(survey) = &mut self.surveys.running {
            survey.checks.retain(|_, check| check.member != key);
        }
    }
}
