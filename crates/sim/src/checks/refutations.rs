//! A node that receives a false claim about itself raises its incarnation above the claim's, in the
//! same step (SWIM, section 4.2). Without a refutation, the other members declare it dead.

use mingle_proto::Member;
use mingle_wire::{Alive, Incarnation, Message, State};

use super::results::{Checker, Results};
use super::views::View;

/// The false claims about a node in the input of this step.
#[derive(Debug, Default)]
pub(super) struct Refutations {
    /// The highest incarnation among them.
    claimed: Option<Incarnation>,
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
        self.claimed = self.claimed.max(Some(claimed));
    }

    pub(super) fn handled(&mut self, results: &mut Results, own: Incarnation) {
        let Some(claimed) = self.claimed.take() else { return };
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
