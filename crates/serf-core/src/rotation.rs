//! Decides the steps that replace all keys of a cluster with a new one.

use mingle_wire::Key;

use crate::keys::KeyRequest;

/// Replaces the keys so that all members can read each other at any moment.
///
/// List the keys of all members, pass them to [`Rotation::next`], send its request to all, and repeat.
/// Stop when a member does not answer. A later rotation with another key completes the work.
#[derive(Clone, Debug)]
pub struct Rotation {
    new: Key,
    /// The keys in the first list.
    old: Option<Vec<Key>>,
    steps: usize,
    is_installed: bool,
    is_used: bool,
}

/// The next step of a [`Rotation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this to all members.
    Send(KeyRequest),
    /// All members have only the new key.
    Done,
    /// Another member is changing the keys too. To go on could remove the key that it is about to use.
    Disturbed,
}

impl Rotation {
    /// Begins a rotation to a key that no member has.
    #[must_use]
    pub const fn new(new: Key) -> Self {
        Self { new, old: None, steps: 0, is_installed: false, is_used: false }
    }

    /// Returns the request to send if the rotation stops now, so that failed ones do not fill the keyrings.
    #[must_use]
    pub fn undo(&self) -> Option<KeyRequest> {
        (self.is_installed && !self.is_used).then(|| KeyRequest::Remove(self.new.clone()))
    }

    /// Returns the next step. Each ring has the keys of one member, with the one that encrypts first.
    pub fn next(&mut self, rings: &[Vec<Key>]) -> Step {
        let mut others: Vec<Key> = Vec::new();
        for key in rings.iter().flatten().filter(|&key| *key != self.new) {
            if !others.contains(key) {
                others.push(key.clone());
            }
        }
        let old = self.old.get_or_insert_with(|| others.clone());
        self.steps += 1;
        // A member that joins meanwhile can make it repeat each step once.
        if self.steps > 2 * (old.len() + 3) || others.iter().any(|key| !old.contains(key)) {
            Step::Disturbed
        } else if rings.iter().any(|ring| !ring.contains(&self.new)) {
            self.is_installed = true;
            Step::Send(KeyRequest::Install(self.new.clone()))
        } else if rings.iter().any(|ring| ring.first() != Some(&self.new)) {
            self.is_used = true;
            let known = old.iter().chain([&self.new]).map(Key::fingerprint).collect();
            Step::Send(KeyRequest::UseAmong(self.new.clone(), known))
        } else {
            others.pop().map_or(Step::Done, |key| Step::Send(KeyRequest::Remove(key)))
        }
    }
}
