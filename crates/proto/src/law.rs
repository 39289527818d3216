//! The rules by which a claim about a member replaces what the node believes.

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

use crate::Beliefs;

/// The state of a member at an incarnation, either believed or claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Belief {
    // `by_rank` compares the fields in this order.
    pub(crate) incarnation: Incarnation,
    pub(crate) state: State,
}

/// The effect of a claim on a belief.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    /// The claim replaces the belief.
    Adopt,
    /// The claim says nothing new, but may still confirm a suspicion.
    Known,
    /// The claim is older than the belief.
    Stale,
}

/// Decides what a claim about another member does. Claims about the local node are refuted instead.
pub(crate) fn judge(beliefs: Beliefs, held: Belief, claim: Belief) -> Judgement {
    match beliefs {
        Beliefs::Law => by_rank(held, claim),
        Beliefs::Memberlist => as_go(held, claim),
    }
}

/// The maximum by (incarnation, rank). Order of arrival does not matter.
fn by_rank(held: Belief, claim: Belief) -> Judgement {
    match claim.cmp(&held) {
        std::cmp::Ordering::Greater => Judgement::Adopt,
        std::cmp::Ordering::Equal => Judgement::Known,
        std::cmp::Ordering::Less => Judgement::Stale,
    }
}

/// The rules of memberlist's `aliveNode`, `suspectNode` and `deadNode`. Order of arrival matters.
fn as_go(held: Belief, claim: Belief) -> Judgement {
    if claim.incarnation < held.incarnation {
        return Judgement::Stale;
    }
    let adopt = match claim.state {
        State::Alive => claim.incarnation > held.incarnation,
        State::Suspect => held.state == State::Alive,
        State::Dead | State::Left => held.state.is_live(),
    };
    if adopt { Judgement::Adopt } else { Judgement::Known }
}

#[cfg(test)]
mod tests {
    use super::Judgement::{Adopt, Known, Stale};
    use super::*;

    const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];

    fn belief(state: State, incarnation: u32) -> Belief {
        Belief { incarnation: Incarnation::new(incarnation).unwrap(), state }
    }

    /// Rows are beliefs at incarnation 5: alive, suspect, dead, left. Columns are claims in the
    /// same order.
    fn check(beliefs: Beliefs, incarnation: u32, table: [[Judgement; 4]; 4]) {
        for (held, row) in STATES.into_iter().zip(table) {
            for (claimed, expected) in STATES.into_iter().zip(row) {
                let got = judge(beliefs, belief(held, 5), belief(claimed, incarnation));
                assert_eq!(got, expected, "{beliefs:?}: {held} at 5, {claimed} at {incarnation}");
            }
        }
    }

    #[test]
    fn every_cell_of_the_law() {
        check(Beliefs::Law, 4, [[Stale; 4]; 4]);
        check(
            Beliefs::Law,
            5,
            [
                [Known, Adopt, Adopt, Adopt],
                [Stale, Known, Adopt, Adopt],
                [Stale, Stale, Known, Adopt],
                [Stale, Stale, Stale, Known],
            ],
        );
        check(Beliefs::Law, 6, [[Adopt; 4]; 4]);
    }

    #[test]
    fn every_cell_of_memberlists_rules() {
        check(Beliefs::Memberlist, 4, [[Stale; 4]; 4]);
        check(
            Beliefs::Memberlist,
            5,
            [
                [Known, Adopt, Adopt, Adopt],
                [Known, Known, Adopt, Adopt],
                [Known, Known, Known, Known],
                [Known, Known, Known, Known],
            ],
        );
        check(
            Beliefs::Memberlist,
            6,
            [
                [Adopt, Adopt, Adopt, Adopt],
                [Adopt, Known, Adopt, Adopt],
                [Adopt, Known, Known, Known],
                [Adopt, Known, Known, Known],
            ],
        );
    }

    fn merge(held: Belief, claim: Belief) -> Belief {
        if judge(Beliefs::Law, held, claim) == Adopt { claim } else { held }
    }

    fn all() -> impl Iterator<Item = Belief> + Clone {
        STATES.into_iter().flat_map(|state| (1..=4).map(move |i| belief(state, i)))
    }

    #[test]
    fn merging_is_idempotent_commutative_and_associative() {
        for a in all() {
            assert_eq!(merge(a, a), a);
            for b in all() {
                assert_eq!(merge(a, b), merge(b, a));
                for c in all() {
                    assert_eq!(merge(merge(a, b), c), merge(a, merge(b, c)));
                }
            }
        }
    }

    #[test]
    fn a_dead_or_left_member_returns_only_above_its_incarnation() {
        for beliefs in [Beliefs::Law, Beliefs::Memberlist] {
            for held in all().filter(|b| !b.state.is_live()) {
                for claim in all().filter(|b| b.state.is_live()) {
                    let adopted = judge(beliefs, held, claim) == Adopt;
                    assert!(!adopted || claim.incarnation > held.incarnation);
                }
            }
        }
    }
}
