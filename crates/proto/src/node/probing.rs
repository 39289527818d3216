//! Probes members in turn, and accuses those that do not answer (SWIM, sections 3.1 and 4.3;
//! memberlist's `probeNode`).

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::memberlist::ViewNote;
use mingle_wire::{Ack, Capabilities, SeqNo, State};

use super::Node;
use super::exchanges::Purpose;
use super::writing::Intent;
use crate::members::MemberKey;
use crate::probe::{Phase, Probe};
use crate::timers::Timer;
use crate::{
    Accusations, Cause, Counter, Event, Instant, LinkKind, Nacks, SendFailure, StreamPing,
    Timeouts, Via,
};

/// The number of probe intervals after which a node may accuse one more member.
const ACCUSATION_INTERVALS: u32 = 5;

impl Node {
    /// Starts a probe. Probes do not overlap: a tick during a probe starts the next one at its end,
    /// and further ticks have no effect.
    pub(super) fn on_probe_tick(&mut self) {
        let pause = self.next_probe_pause();
        self.timers.set(Timer::Probe, self.now + pause);
        self.explore_paths();
        self.check_clones();
        if self.suspicions.is_empty() {
            self.members.release_walks();
        }
        if self.probe.is_some() {
            self.probe_due = true;
        } else {
            self.start_probe();
        }
    }

    fn start_probe(&mut self) {
        self.probe_due = false;
        let again = self.probe_again.take().filter(|&key| self.is_live(key));
        let target = again.or_else(|| self.next_to_probe());
        let Some(target) = target else { return };
        self.counters.count(Counter::Probes);
        let seq = self.next_seq();
        let incarnation = self.members.get(target).incarnation;
        let score = self.awareness.score();
        self.probe = Some(Probe::new(target, incarnation, seq, score, self.now));
        // A node with a bad health score may be the slow one, so it waits longer before it accuses
        // a member (Lifeguard, section IV-A).
        let total = self.config.probe_interval.saturating_mul(score + 1);
        if let Some(timeout) = self.helper_delay(target, total) {
            self.timers.set(Timer::ProbeTimeout, self.now + timeout);
        }
        self.timers.set(Timer::ProbeDeadline, self.now + total);
        self.intents.push_back(Intent::Ping { target, seq });
    }

    /// Returns how long to wait before asking helpers, or `None` if they could not answer in time.
    fn helper_delay(&self, target: MemberKey, total: Duration) -> Option<Duration> {
        let most = self.config.probe_timeout;
        match self.config.rules.timeouts {
            Timeouts::Configured => return Some(most),
            Timeouts::Scaled => return Some(most.saturating_mul(self.awareness.score() + 1)),
            Timeouts::Measured => {}
        }
        let rtt = self.members.get(target).rtt;
        let Some((timeout, smoothed)) = rtt.timeout().zip(rtt.smoothed()) else {
            return Some(most);
        };
        let timeout = timeout.saturating_mul(self.awareness.score() + 1);
        let early = timeout.clamp(most / Self::MIN_TIMEOUT_SHARE, most);
        if early + smoothed <= total {
            return Some(early);
        }
        // Helpers of a distant member cannot help in time, so wait longer for the member itself.
        let late = timeout.max(most);
        (late < total).then_some(late)
    }

    /// The shortest timeout is the configured one divided by this.
    pub(super) const MIN_TIMEOUT_SHARE: u32 = 8;

    /// Returns whether we may accuse this member. The budget keeps one faulty node from accusing
    /// the whole cluster: right accusations are refunded. It does not apply to members that are
    /// already under suspicion.
    fn may_accuse(&mut self, target: MemberKey) -> bool {
        let refill = self.config.probe_interval.saturating_mul(ACCUSATION_INTERVALS);
        !self.is_resting()
            && (self.config.rules.accusations == Accusations::Unlimited
                || self.members.get(target).state != State::Alive
                || self.accusation_budget.take(self.now, refill))
    }

    pub(super) fn is_live(&self, key: MemberKey) -> bool {
        self.members.contains(key) && self.members.get(key).state.is_live()
    }

    pub(super) fn on_probe_ack(&mut self, from: SocketAddr, ack: &Ack<'_>, received: Instant) {
        let Some(probe) = self.probe.take() else { return };
        let target = probe.target;
        let reports_view = self.shares_views_with(self.members.get(target).profile.versions());
        let (payload, note) =
            if reports_view { ViewNote::split(ack.payload) } else { (ack.payload, None) };
        let place = self.members.get(target).profile.address().socket_addr();
        // A late ack from the member's own address still answers the direct ping.
        let is_direct = probe.phase == Phase::Direct || from == place;
        self.note_direct_ping(target, is_direct);
        if is_direct {
            let rtt = received.since(probe.sent);
            self.members.rtt_mut(target).add(rtt);
            let member = self.members.member(target);
            self.emit(Event::Pong { member, rtt, payload: payload.to_vec() });
            self.on_direct_answer(target);
        } else {
            self.on_indirect_answer(target, LinkKind::HelpersOnly);
        }
        let is_back = self.is_out_of_touch() && !self.is_starved();
        self.succeed(&probe);
        if let Some(note) = note {
            self.on_view_note(target, note, is_back);
        } else if reports_view && from == place {
            self.on_missing_view_note(target);
        }
    }

    fn succeed(&mut self, probe: &Probe) {
        self.members.record_contact(probe.target, self.now);
        self.note_response();
        (self.flapping.in_touch, self.flapping.has_announced) = (Some(probe.sent), false);
        self.forget_origin(probe.target);
        // Most probes succeed even in an overload, and a shorter one would accuse the next slow member.
        if !probe.unsent && !self.is_starved() {
            self.improve_health();
        }
        self.end_probe();
    }

    fn end_probe(&mut self) {
        self.probe = None;
        self.timers.cancel(Timer::ProbeTimeout);
        self.timers.cancel(Timer::ProbeDeadline);
        if self.probe_due {
            self.start_probe();
        }
    }

    /// Asks helpers at once if the direct ping could not be sent.
    pub(super) fn on_send_failed(&mut self, to: SocketAddr, kind: SendFailure) {
        self.counters.count(Counter::SendsFailed);
        let Some(probe) = &mut self.probe else { return };
        let target = self.members.get(probe.target).profile.address().socket_addr();
        if kind == SendFailure::Unreachable && target == to && probe.phase == Phase::Direct {
            probe.unsent = true;
            self.timers.cancel(Timer::ProbeTimeout);
            self.on_probe_timeout();
        }
    }

    /// Tries helpers and a stream, because the direct ping was not answered in time.
    pub(super) fn on_probe_timeout(&mut self) {
        let Some(mut probe) = self.probe.take() else { return };
        probe.phase = Phase::Indirect;
        if !probe.unsent {
            self.members.rtt_mut(probe.target).back_off(self.now.since(probe.sent));
        }
        self.ask_helpers(&mut probe);
        let versions = self.members.get(probe.target).profile.versions();
        if self.config.stream_pings && Capabilities::of(versions).stream_ping {
            probe.stream = StreamPing::Silent;
            self.ping_on_stream(&probe);
        }
        self.probe = Some(probe);
    }

    fn ask_helpers(&mut self, probe: &mut Probe) {
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let pass =
            |key, slot: &crate::members::Slot| key != probe.target && slot.state == State::Alive;
        let helpers = self.config.indirect_checks as usize;
        self.members.pick(&mut self.rng, helpers, pass, &mut chosen);
        self.prefer_neighbours(&mut chosen, probe.target);
        for &helper in &chosen {
            let nack = self.config.rules.nacks != Nacks::Never
                && Capabilities::of(self.members.get(helper).profile.versions()).nack;
            probe.helpers += 1;
            probe.nacks_expected += u32::from(nack);
            let target = probe.target;
            self.intents.push_back(Intent::IndirectPing { helper, target, seq: probe.seq, nack });
        }
        self.scratch.chosen = chosen;
    }

    fn ping_on_stream(&mut self, probe: &Probe) {
        let to = self.members.get(probe.target).profile.address().socket_addr();
        let deadline = self.timers.deadline(Timer::ProbeDeadline).unwrap_or(self.now);
        let target = probe.target;
        if let Some(exchange) = self.open(Purpose::Ping { seq: probe.seq }) {
            self.intents.push_back(Intent::StreamPing {
                exchange,
                to,
                deadline,
                target,
                seq: probe.seq,
            });
        }
    }

    /// Records the result of the ping on a stream. The probe goes on until its deadline, because an
    /// answer by packet may still come.
    pub(super) fn on_stream_ping(&mut self, seq: SeqNo, outcome: StreamPing) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.seq == seq) {
            probe.stream = outcome;
        }
    }

    pub(super) fn on_probe_deadline(&mut self) {
        let Some(probe) = self.probe.take() else { return };
        self.note_direct_ping(probe.target, false);
        // The member is alive and only packets are lost. memberlist counts this as a success too.
        if probe.stream == StreamPing::Answered {
            self.counters.count(Counter::ProbesAnsweredOnStream);
            self.on_indirect_answer(probe.target, LinkKind::StreamsOnly);
            self.succeed(&probe);
            return;
        }
        self.worsen_health(probe.penalty());
        self.fail(&probe);
    }

    /// Ends the probe of a member whose machine refuses connections: no answer can come now.
    /// The refusal shows that the network works, so it does not affect this node's health.
    pub(super) fn on_probe_refused(&mut self, seq: SeqNo) {
        let target = self.probe.as_ref().filter(|probe| probe.seq == seq).map(|probe| probe.target);
        if target.is_some_and(|target| self.note_refused(target))
            && let Some(mut probe) = self.probe.take()
        {
            probe.stream = StreamPing::Failed;
            self.fail(&probe);
        }
    }

    fn fail(&mut self, probe: &Probe) {
        self.counters.count(Counter::ProbesFailed);
        self.note_unreachable(probe.target);
        if probe.nacks > 0 {
            self.note_response();
        } else {
            self.note_no_response(probe.sent);
        }
        if self.may_accuse(probe.target) {
            let cause = Cause::ProbeFailed(probe.report(self.now));
            // The member may have refuted something since, so accuse the incarnation that was
            // probed.
            self.accuse(probe.target, probe.incarnation, cause, Via::Own, probe.lag);
            self.share_doubt(probe.target, probe.incarnation);
            self.schedule_suspicion(probe.target);
        } else {
            self.counters.count(Counter::AccusationsWithheld);
        }
        if self.is_isolated() || probe.nacks < probe.nacks_expected {
            self.start_survey(probe.target);
        }
        self.end_probe();
    }
}
