//! A node rests only because it flapped, only while members that are well say so, and not for long
//! after its network works again. Otherwise an outage could make everybody rest, or a healthy node
//! stay out for good.

use std::collections::BTreeSet;

use mingle_proto::{Cause, Change, Config, Event, Instant, Node, RestReason};
use mingle_wire::{Message, Opinion, State};

use super::results::{Checker, Results};
use super::shadows::Handled;

/// The questions of all nodes, and the answers to them.
#[derive(Debug, Default)]
pub(super) struct Rests {
    hosts: Vec<Host>,
    /// The questions that the node sends in this step.
    asked: Vec<u32>,
    /// The answer that it receives in this step: `is_well` and `sees_dead`.
    answer: Option<(bool, bool)>,
    /// `true` if it announces itself in this step.
    has_announced: bool,
    /// The number of its own withdrawals that it has sent in this step.
    withdrawals: usize,
}

#[derive(Clone, Debug, Default)]
struct Host {
    name: Box<str>,
    /// The latest questions that have no answer.
    open: BTreeSet<u32>,
    /// The answers since the last consultation began, the latest last.
    answers: Vec<(bool, bool)>,
    /// The number of accusations and verdicts that the node has refuted.
    accusations: u32,
    /// The number of consultations in which most members saw it dead.
    deaths: u32,
    /// The number of its rests so far.
    rests: u32,
    resting: Option<Resting>,
}

#[derive(Clone, Copy, Debug)]
struct Resting {
    /// The last time at which a question or most of the last sixteen had no answer, or the node was
    /// late.
    troubled: Instant,
    /// The time of the last question.
    asked: Instant,
    /// One bit for each of the last questions, set if it got no answer.
    missed: u16,
    /// The number of questions since the last answer.
    unanswered: u32,
}

const SMALLEST_CLUSTER: usize = 5;
/// The number of questions in a consultation, and of those that a resting node remembers.
const QUESTIONS: u32 = 16;
/// So many answers in a row from members that are not well must end a rest.
const UNWELL: usize = 5;

impl Rests {
    pub(super) fn started(&mut self, host: u32, node: &Node) {
        let host = host as usize;
        if self.hosts.len() <= host {
            self.hosts.resize_with(host + 1, Host::default);
        }
        self.hosts[host] = Host { name: node.local().name().into(), ..Host::default() };
    }

    /// Returns whether the node rested when this step began.
    pub(super) fn is_resting(&self, host: u32) -> bool {
        self.hosts.get(host as usize).is_some_and(|host| host.resting.is_some())
    }

    pub(super) fn received(&mut self, host: u32, opinion: Opinion<'_>) {
        if let Opinion::Answer { number, is_well, sees_dead } = opinion
            && self.hosts.get_mut(host as usize).is_some_and(|host| host.open.remove(&number))
        {
            self.answer = Some((is_well, sees_dead));
        }
    }

    pub(super) fn sent_opinion(&mut self, opinion: Opinion<'_>) {
        if let Opinion::Question { number, .. } = opinion {
            self.asked.push(number);
        }
    }

    /// Returns `true` for the node's own withdrawal, which is neither gossip nor a correction.
    pub(super) fn take_withdrawal(&mut self, host: u32, message: &Message<'_>) -> bool {
        let name = self.hosts.get(host as usize).map(|host| &*host.name);
        let is_own = matches!(message, Message::Dead(it) if Some(it.node) == name && it.from == Node::WITHDRAWN);
        self.withdrawals += usize::from(is_own);
        is_own
    }

    /// Handles a message that the node gossips.
    pub(super) fn sent(&mut self, host: u32, message: &Message<'_>) {
        let name = self.hosts.get(host as usize).map(|host| &*host.name);
        self.has_announced |= matches!(message, Message::Alive(it) if Some(it.node) == name);
    }

    pub(super) fn event(&mut self, results: &mut Results, host: u32, event: &Event) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        match event {
            Event::Refuted { .. } => host.accusations += 1,
            Event::Member { change: Change::Failed, member, evidence }
                if matches!(evidence.cause, Cause::HeardDown { .. })
                    // The checker of inquiries demands a ping for these.
                    && evidence.before != Some(State::Suspect) =>
            {
                results.check(Checker::Rests, host.resting.is_some(), || {
                    format!("the node does not rest, but took {} for dead unasked", member.name())
                });
            }
            _ => {}
        }
    }

    pub(super) fn handled(&mut self, results: &mut Results, step: Handled<'_>) {
        let (asked, answer) = (std::mem::take(&mut self.asked), self.answer.take());
        let has_announced = std::mem::take(&mut self.has_announced);
        let Some(host) = self.hosts.get_mut(step.host as usize) else { return };
        let (shown, config) = (step.shown, step.node.config());
        let withdrawals = std::mem::take(&mut self.withdrawals);
        let has_rested = host.resting.is_some() || step.node.rest().is_some();
        let expected = if has_rested { asked.len() } else { 0 };
        if withdrawals + expected > 0 {
            results.check(Checker::Rests, withdrawals == expected, || {
                format!(
                    "the node sent {withdrawals} withdrawals with {expected} questions of a rest"
                )
            });
        }
        let saw_dead = host.most_say(|(is_well, sees_dead)| is_well && sees_dead);
        host.answers.extend(answer);
        if host.resting.is_none() && !saw_dead {
            host.deaths += u32::from(host.most_say(|(is_well, sees_dead)| is_well && sees_dead));
        }
        match (&mut host.resting, step.node.rest()) {
            (_, None) => host.resting = None,
            (None, Some(rest)) => {
                host.check_beginning(results, step.node, rest.reason);
                host.rests += 1;
                host.answers.clear();
                host.resting =
                    Some(Resting { troubled: shown, asked: shown, missed: 0, unanswered: 0 });
            }
            (Some(resting), Some(_)) => {
                // After a pause, a packet may reach the node before its timer does.
                if shown.since(resting.asked) > 2 * config.probe_interval {
                    resting.troubled = shown;
                }
                if !asked.is_empty() {
                    let is_missed = !host.open.is_empty();
                    resting.missed = resting.missed << 1 | u16::from(is_missed);
                    resting.asked = shown;
                    if is_missed || 2 * resting.missed.count_ones() > QUESTIONS {
                        resting.troubled = shown;
                    }
                }
                if answer.is_some() {
                    resting.unanswered = 0;
                }
                resting.unanswered += u32::from(!asked.is_empty());
                results.check(Checker::Rests, !has_announced, || {
                    "the node announced itself while it rests".to_owned()
                });
                host.check_length(results, config, shown);
            }
        }
        if !asked.is_empty() {
            if host.resting.is_none() {
                host.answers.clear();
            }
            host.open = asked.into_iter().collect();
        }
    }
}

impl Host {
    fn most_say(&self, says: impl Fn((bool, bool)) -> bool) -> bool {
        let count = self.answers.iter().filter(|&&answer| says(answer)).count();
        self.answers.len() >= 2 && 2 * count > self.answers.len()
    }

    fn check_beginning(&self, results: &mut Results, node: &Node, reason: RestReason) {
        let is_backed = self.most_say(|(is_well, _)| is_well);
        let flapped = match reason {
            RestReason::Deaths => {
                self.most_say(|(_, sees_dead)| sees_dead) && self.deaths + self.rests >= 2
            }
            _ => self.accusations >= 3 && 2 * self.answers.len() < QUESTIONS as usize,
        };
        let live = node.live_count();
        results.check(Checker::Rests, is_backed && flapped && live >= SMALLEST_CLUSTER, || {
            format!("the node began to rest ({reason}) among {live} members, after {self:?}")
        });
    }

    fn check_length(&self, results: &mut Results, config: &Config, shown: Instant) {
        let Some(Resting { troubled, unanswered, .. }) = self.resting else { return };
        let needs = config.rest_time * 2_u32.saturating_pow(self.rests - 1).min(10);
        let calm = shown.since(troubled);
        results.check(Checker::Rests, calm <= needs + 2 * config.probe_interval, || {
            format!("the node still rests after {calm:?} of answers; expected {needs:?}")
        });
        let silence = config.probe_interval * unanswered.saturating_sub(1);
        results.check(Checker::Rests, silence < needs, || {
            format!("the node still rests, although nobody has answered {unanswered} questions")
        });
        let unwell = self.answers.iter().rev().take_while(|(is_well, _)| !is_well).count();
        results.check(Checker::Rests, unwell < UNWELL, || {
            format!("the node still rests, although the last {unwell} members were not well")
        });
    }
}
