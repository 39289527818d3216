//! A node that receives a goodbye about a live member believes it in the same step. It believes a
//! verdict too, or asks the member first. Its own probes would remove the member in the end, so
//! the other checkers would not notice a node that ignores such claims.

use mingle_proto::Member;
use mingle_wire::{Incarnation, Message};

use super::inquiries::Inquiries;
use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::views::View;

/// The goodbyes and verdicts in the packet of this step.
#[derive(Debug, Default)]
pub(super) struct Departures {
    claims: Vec<Claim>,
}

#[derive(Clone, Copy, Debug)]
struct Claim {
    about: NameId,
    incarnation: Incarnation,
    is_goodbye: bool,
    /// `true` once the member is gone, or has a higher incarnation than the claim.
    is_settled: bool,
}

impl Claim {
    fn is_settled_by(&self, member: &Member) -> bool {
        !member.state.is_live() || member.incarnation > self.incarnation
    }
}

impl Departures {
    /// Records a goodbye or verdict about another member, unless the node knows better already.
    pub(super) fn received(&mut self, names: &mut Names, view: &View, message: &Message<'_>) {
        let Message::Dead(dead) = message else { return };
        let (about, is_goodbye) = (names.id(dead.node), dead.from == dead.node);
        let claim = Claim { about, incarnation: dead.incarnation, is_goodbye, is_settled: false };
        if about != view.me() && view.get(about).is_some_and(|it| !claim.is_settled_by(it)) {
            self.claims.push(claim);
        }
    }

    pub(super) fn member_changed(&mut self, about: NameId, member: &Member) {
        for claim in self.claims.iter_mut().filter(|claim| claim.about == about) {
            claim.is_settled |= claim.is_settled_by(member);
        }
    }

    /// Ends the step. `inquiries` must include the pings of this step.
    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        names: &Names,
        host: u32,
        inquiries: &Inquiries,
    ) {
        for Claim { about, incarnation, is_goodbye, is_settled } in self.claims.drain(..) {
            let holds = is_settled || !is_goodbye && inquiries.is_accusing(host, about);
            results.check(Checker::Departures, holds, || {
                let name = names.name(about);
                if is_goodbye {
                    format!("{name} is still live after its goodbye at incarnation {incarnation}")
                } else {
                    format!(
                        "{name} is still live after a verdict at incarnation {incarnation}; \
                         expected its death or a ping with the accusation"
                    )
                }
            });
        }
    }
}
