//! A node that receives a false claim about itself raises its incarnation above the claim's, in the
//! same step (SWIM, section 4.2). Without a refutation, the other members declare it dead. If they
//! may have done so already, it can take `probe_timeout` to find out whether it should rest instead.

use std::collections::BTreeMap;

use mingle_proto::{Counter, Instant, Member};
use mingle_wire::{Alive, Incarnation, Message, State};

use super::formulas::Bounds;
use super::results::{Checker, Results};
use super::shadows::Handled;
use super::views::View;

/// The false claims about a node in the input of this step.
#[derive(Debug, Default)]
pub(super) struct Refutations {
    /// The highest incarnation among them.
    claimed: Option<Incarnation>,
    /// The node's own incarnation, if one of them is a verdict about that.
    verdict: Option<Incarnation>,
    /// The verdict that each node has not refuted yet, and the time by which it must.
    postponed: BTreeMap<u32, (Incarnation, Instant)>,
    hosts: Vec<Touch>,
    /// `true` if a member has answered the node's probe in this step.
    is_answered: bool,
}

/// Shows whether the others may have declared a node dead without its knowledge.
#[derive(Clone, Copy, Debug, Default)]
struct Touch {
    /// The number of its probes, and the start of the last one.
    probes: (u64, Option<Instant>),
    /// The start of the last probe that got a direct answer.
    answered: Option<Instant>,
}

/// A node's belief about itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Myself<'a> {
    pub(super) name: &'a str,
    member: &'a Member,
}

impl<'a> Myself<'a> {
    pub(super) fn of(view: &'a View) -> Option<Self> {
        let member = view.get(view.me())?;
        Some(Self { name: member.name(), member })
    }
}

impl Refutations {
    /// Records a received claim that the node must refute.
    pub(super) fn received(&mut self, me: Myself<'_>, message: &Message<'_>) {
        let Myself { name, member: me } = me;
        // A node that has left ignores claims about itself.
        if me.state == State::Left {
            return;
        }
        let claimed = match message {
            Message::Alive(claim) if claim.node == name && is_untrue(me, claim) => {
                claim.incarnation
            }
            Message::Suspect(claim) if claim.node == name => claim.incarnation,
            Message::Dead(claim) if claim.node == name => claim.incarnation,
            _ => return,
        };
        if matches!(message, Message::Dead(it) if it.from != name) && claimed == me.incarnation {
            self.verdict = Some(claimed);
        }
        self.claimed = self.claimed.max(Some(claimed));
    }

    pub(super) fn started(&mut self, host: u32) {
        let host = host as usize;
        self.hosts.resize(self.hosts.len().max(host + 1), Touch::default());
        self.hosts[host] = Touch::default();
    }

    pub(super) fn answered(&mut self) {
        self.is_answered = true;
    }

    /// Returns whether the shortest suspicion could have passed since the last answer before this
    /// step.
    fn note_touch(&mut self, Handled { host, shown, node, .. }: Handled<'_>) -> bool {
        let touch = &mut self.hosts[host as usize];
        let before = touch.answered;
        if std::mem::take(&mut self.is_answered) {
            touch.answered = touch.probes.1;
        }
        let probes = node.counters().get(Counter::Probes);
        if probes != touch.probes.0 {
            touch.probes = (probes, Some(shown));
        }
        self.claimed.is_some()
            && before
                .is_none_or(|at| shown.since(at) >= Bounds::of(node.config(), 1).least(u32::MAX))
    }

    pub(super) fn stopped(&mut self, host: u32) {
        self.postponed.remove(&host);
    }

    pub(super) fn handled(&mut self, results: &mut Results, step: Handled<'_>, was_resting: bool) {
        let is_out_of_touch = self.note_touch(step);
        let Handled { host, shown, node, .. } = step;
        let (claimed, verdict) = (self.claimed.take(), self.verdict.take());
        let (own, config) = (node.local_incarnation(), node.config());
        if was_resting || node.rest().is_some() {
            return self.stopped(host);
        }
        let may_ask = config.has_observers() && !config.rest_time.is_zero();
        if may_ask && (verdict == Some(own) || is_out_of_touch && claimed == Some(own)) {
            self.postponed.entry(host).or_insert((own, shown + config.probe_timeout));
        }
        let mut postponed = self.postponed.get(&host).copied();
        if postponed.is_some_and(|(at, _)| own > at || node.local().state == State::Left) {
            postponed = None;
            self.stopped(host);
        }
        if let Some((at, until)) = postponed {
            let is_over = step.is_woken && shown >= until;
            let wakes = node.poll_timeout().is_some_and(|due| due <= until);
            results.check(Checker::Refutations, wakes && !is_over, || {
                format!("the node must refute its death at {at} by {until:?}, or rest")
            });
        }
        let Some(claimed) = claimed.filter(|&it| postponed.is_none_or(|(at, _)| it > at)) else {
            return;
        };
        let above = own > claimed || own == Incarnation::LAST;
        results.check(Checker::Refutations, above, || {
            format!(
                "the node is at incarnation {own} after a false claim about it at {claimed}; \
                 expected a higher one"
            )
        });
    }
}

/// Returns whether an announcement differs from the node's own one. If it names another address, it
/// belongs to another node of the same name.
fn is_untrue(me: &Member, alive: &Alive<'_>) -> bool {
    let same = alive.meta == me.meta() && alive.versions == me.versions();
    let here = me.address().same_endpoint(&alive.address);
    let (claimed, own) = (alive.incarnation, me.incarnation);
    here && (claimed > own || (claimed == own && !same))
}
