//! Reads a node's view of its cluster, whatever program it runs, and waits until views agree.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::poll::{Attempt, wait_until};

/// A node whose view of the cluster can be queried.
pub(crate) trait View {
    /// Returns the name of the node.
    fn name(&self) -> &str;

    /// Returns all members that the node sees, itself included, by name.
    ///
    /// # Errors
    ///
    /// Fails if the program does not answer, for example because it has ended.
    fn view(&self) -> Result<BTreeMap<String, MemberSeen>>;

    /// Returns `true` if failed and left members stay in the view for some time. Bare memberlist
    /// hides them at once.
    fn remembers_departed(&self) -> bool {
        true
    }
}

/// A member as another node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberSeen {
    /// The member's state.
    pub(crate) state: MemberState,
    /// The member's address.
    pub(crate) addr: SocketAddr,
    /// The tags or meta that the member advertises.
    pub(crate) attributes: Attributes,
}

/// The state of a member in one node's view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Up. Serf also shows suspected members like this.
    Alive,
    /// Accused, with the suspicion still running. Serf does not show this state.
    Suspect,
    /// Has announced that it is leaving. Only Serf shows this state.
    Leaving,
    /// Has left the cluster.
    Left,
    /// Dead without having left.
    Failed,
}

/// The tags or meta of a member, as far as the observing program can decode them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Attributes {
    /// Serf's tags.
    Tags(BTreeMap<String, String>),
    /// memberlist's opaque bytes.
    Meta(Vec<u8>),
    /// The observing program does not show them.
    NotShown,
}

/// The members that every view must contain, with their expected fates. Any other member is a
/// mismatch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Expectation(BTreeMap<String, Fate>);

impl Expectation {
    /// Expects these members to be alive, and no others.
    pub(crate) fn alive<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self(names.into_iter().map(|name| (name.to_owned(), Fate::Alive)).collect())
    }

    /// Expects these members to be up, suspected or not, and no others.
    pub(crate) fn up<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self(names.into_iter().map(|name| (name.to_owned(), Fate::Up)).collect())
    }

    /// Expects `name` to be seen as failed.
    pub(crate) fn failed(self, name: &str) -> Self {
        self.with(name, Fate::Failed)
    }

    /// Expects `name` to be seen as having left.
    pub(crate) fn left(self, name: &str) -> Self {
        self.with(name, Fate::Left)
    }

    /// Expects `name` to have the given fate.
    pub(crate) fn with(mut self, name: &str, fate: Fate) -> Self {
        self.0.insert(name.to_owned(), fate);
        self
    }

    /// Describes the first difference between `seen` and the expected members; `None` if they
    /// match.
    fn mismatch(
        &self,
        seen: &BTreeMap<String, MemberSeen>,
        remembers_departed: bool,
    ) -> Option<String> {
        let unexpected = seen.iter().find(|(name, _)| !self.0.contains_key(*name));
        if let Some((name, member)) = unexpected {
            return Some(format!("{name} as {:?}, which was not expected", member.state));
        }
        self.0.iter().find_map(|(name, fate)| {
            let state = seen.get(name).map(|member| member.state);
            let met = fate.is_met_by(state, remembers_departed);
            (!met).then(|| {
                format!(
                    "{name} as {} instead of {fate:?}",
                    state.map_or("unknown".into(), |s| format!("{s:?}"))
                )
            })
        })
    }
}

/// The expected state of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// Up and not suspected.
    Alive,
    /// Up, though perhaps suspected.
    Up,
    /// Dead without having left.
    Failed,
    /// Has left the cluster.
    Left,
}

impl Fate {
    fn is_met_by(self, state: Option<MemberState>, remembers_departed: bool) -> bool {
        match (self, state) {
            (Self::Alive, Some(state)) => state == MemberState::Alive,
            (Self::Up, Some(state)) => matches!(state, MemberState::Alive | MemberState::Suspect),
            (Self::Failed, Some(state)) => state == MemberState::Failed,
            (Self::Left, Some(state)) => state == MemberState::Left,
            (Self::Alive | Self::Up, None) => false,
            (Self::Failed | Self::Left, None) => !remembers_departed,
        }
    }
}

/// Waits until all views match `expected` in the same round of polling, and returns how long that
/// took.
///
/// A view that cannot be read counts as a mismatch.
///
/// # Errors
///
/// Fails if `timeout` passes. The error lists the views that differ, and how.
pub(crate) fn wait_until_views_agree(
    views: &[&dyn View],
    expected: &Expectation,
    timeout: Duration,
) -> Result<Duration> {
    let start = Instant::now();
    wait_until("the views to agree", timeout, || {
        let mismatches: Vec<_> =
            views.iter().filter_map(|view| mismatch(*view, expected)).collect();
        Ok(if mismatches.is_empty() {
            Attempt::Done(start.elapsed())
        } else {
            Attempt::NotYet(mismatches.join("; "))
        })
    })
}

/// Describes how a node's view differs from the expected members; `None` if it matches.
pub(crate) fn mismatch(view: &dyn View, expected: &Expectation) -> Option<String> {
    let name = view.name();
    match view.view() {
        Ok(seen) => expected
            .mismatch(&seen, view.remembers_departed())
            .map(|difference| format!("{name} sees {difference}")),
        Err(error) => Some(format!("{name} does not show its members: {error:#}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(members: &[(&str, MemberState)]) -> BTreeMap<String, MemberSeen> {
        let addr = SocketAddr::from(([127, 0, 0, 1], 7946));
        let member = |state| MemberSeen { state, addr, attributes: Attributes::Meta(Vec::new()) };
        members.iter().map(|&(name, state)| (name.to_owned(), member(state))).collect()
    }

    #[test]
    fn a_matching_view_has_no_mismatch() {
        let expected = Expectation::alive(["a", "b"]).failed("c").left("d");
        let view = seen(&[
            ("a", MemberState::Alive),
            ("b", MemberState::Alive),
            ("c", MemberState::Failed),
            ("d", MemberState::Left),
        ]);
        assert_eq!(expected.mismatch(&view, true), None);
    }

    #[test]
    fn departed_members_may_be_missing_only_from_views_that_forget_them() {
        let expected = Expectation::alive(["a"]).failed("b");
        let view = seen(&[("a", MemberState::Alive)]);
        assert_eq!(expected.mismatch(&view, false), None);
        assert_eq!(expected.mismatch(&view, true).unwrap(), "b as unknown instead of Failed");
    }

    #[test]
    fn a_suspected_member_is_up_and_a_dead_one_is_not() {
        let expected = Expectation::up(["a"]);
        assert_eq!(expected.mismatch(&seen(&[("a", MemberState::Suspect)]), false), None);
        assert!(expected.mismatch(&seen(&[("a", MemberState::Failed)]), false).is_some());
        assert!(expected.mismatch(&seen(&[]), false).is_some());
    }

    #[test]
    fn unexpected_suspected_and_missing_members_are_mismatches() {
        let expected = Expectation::alive(["a"]);
        assert!(expected.mismatch(&seen(&[]), false).is_some());
        assert!(expected.mismatch(&seen(&[("a", MemberState::Suspect)]), false).is_some());
        let with_unexpected = seen(&[("a", MemberState::Alive), ("z", MemberState::Alive)]);
        assert_eq!(
            expected.mismatch(&with_unexpected, false).unwrap(),
            "z as Alive, which was not expected"
        );
    }
}
