//! Replaces the keys of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mingle_serf_core::{KeyRequest, Step};
use mingle_wire::{Key, State};
use tokio::time::Instant;

use super::keys::TOO_MANY;
use super::{KeyReport, Serf};
use crate::cluster::census::{Census, NotJoined};
use crate::host;
use crate::host::runtime::{sleep, sleep_until, timeout};

/// The time in which a member that has left for a restart usually comes back.
const RESTART: Duration = Duration::from_secs(5);
/// The time in which a message arrives on a LAN, with one retransmission.
const IN_TRANSIT: Duration = Duration::from_millis(250);
const UNHEARD: &str = "it has not listed the members that it knows in time";
const UNKNOWN: &str = "no member has this name";
const OWN: &str = "it runs the rotation; run that on another member";
const STRANDED: &str = "it has reached none of its seeds, which may know other members; wait until a \
                        seed responds, or correct its seeds";

impl Serf {
    /// Begins to replace the keys of all members with a new one. It installs it, uses it, and removes the others.
    ///
    /// ```no_run
    /// # async fn rotate(serf: mingle::serf::Serf, key: mingle::Key) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut rotation = serf.rotate(key);
    /// while let Some((request, members)) = rotation.next().await? {
    ///     println!("{members} members have carried out {request:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// All members can read each other wherever it ends, and a later rotation completes the work. The new key
    /// travels under the old one, so an attacker who has the old key and records the traffic gets the new one too.
    pub fn rotate(&self, new: Key) -> Rotation {
        Rotation {
            serf: self.clone(),
            steps: mingle_serf_core::Rotation::new(new),
            is_urgent: false,
            missing: BTreeMap::new(),
            failed: BTreeSet::new(),
            excluded: BTreeSet::new(),
            recipients: BTreeSet::new(),
            taking_part: BTreeSet::new(),
            drained: None,
        }
    }
}

/// The steps of [`Serf::rotate`].
#[derive(Debug)]
#[must_use = "nothing happens until you wait for the steps"]
pub struct Rotation {
    serf: Serf,
    steps: mingle_serf_core::Rotation,
    is_urgent: bool,
    missing: BTreeMap<Arc<str>, String>,
    /// The missing members that are not asked again.
    failed: BTreeSet<Arc<str>>,
    excluded: BTreeSet<Arc<str>>,
    recipients: BTreeSet<Arc<str>>,
    /// The members that have answered the last request.
    taking_part: BTreeSet<Arc<str>>,
    /// The time by which messages under the old key have arrived. A removal before that would break their streams.
    drained: Option<Instant>,
}

/// The reason why a [`Rotation`] has stopped. Nobody is locked out by that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RotationError {
    /// [`Rotation::missing`] has the members that are in the way.
    #[error("stopped, because it could lock members out; repeat it when they are ready")]
    Members,
    /// Another member is changing the keys.
    #[error("stopped, because another member is changing the keys too; repeat it afterwards")]
    Disturbed,
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
    /// This node does not know its cluster yet.
    #[error("{}", NotJoined)]
    NotJoined,
    /// [`Rotation::missing`] has the names that [`Rotation::excluding`] cannot accept.
    #[error("no key has changed, because a member cannot be excluded; correct the names")]
    Exclusion,
}

impl Rotation {
    /// Goes on without the other members that fail or cannot save the key. They are locked out, at once or after
    /// their restart.
    pub const fn despite_missing(mut self, goes_on: bool) -> Self {
        self.is_urgent = goes_on;
        self
    }

    /// Never sends the new key to the members with these names, whether they are alive or not. They are
    /// locked out afterwards. The rotation fails before any change if a name is unknown, or this node's own.
    ///
    /// This stops only an unattended machine. An attacker who has the old key can join under another name,
    /// or ask any member for the new key during the rotation. To evict a hostile machine, use TLS and revoke
    /// its certificate first.
    pub fn excluding(mut self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.excluded.extend(names.into_iter().map(|name| name.as_ref().into()));
        self
    }

    /// Returns the members to which the new key has been sent so far, including those that did not respond.
    #[must_use]
    pub const fn recipients(&self) -> &BTreeSet<Arc<str>> {
        &self.recipients
    }

    /// Returns the members that have failed or warned, with the reason. Escape it before you show it.
    #[must_use]
    pub const fn missing(&self) -> &BTreeMap<Arc<str>, String> {
        &self.missing
    }

    /// Returns the [expired](Census::expired) ephemeral members, which the rotation skips. Any of them
    /// that was only partitioned is locked out afterwards.
    #[must_use]
    pub fn skipped(&self) -> Vec<Arc<str>> {
        Census::local(&self.serf.0.core.cluster).expired
    }

    /// Carries out the next step, and returns it with the number of members. Returns `None` when all have only
    /// the new key.
    ///
    /// # Errors
    ///
    /// Fails if it is not safe to go on. It has called [`Rotation::abort`] then.
    pub async fn next(&mut self) -> Result<Option<(KeyRequest, usize)>, RotationError> {
        let result = self.step().await;
        if result.is_err() {
            self.abort().await;
        }
        result
    }

    /// Removes the new key again, unless a member may use it. Call it if you stop before the end.
    pub async fn abort(&self) {
        if let Some(undo) = self.steps.undo() {
            // A member that misses this only keeps a spare key.
            let _ = self.serf.keys_of(&undo, |name| self.is_asked(name)).await;
        }
    }

    fn is_asked(&self, name: &str) -> bool {
        !self.failed.contains(name) && !self.excluded.contains(name)
    }

    async fn step(&mut self) -> Result<Option<(KeyRequest, usize)>, RotationError> {
        if self.taking_part.is_empty() {
            self.wait_for_restarts().await;
            self.take_census().await.map_err(|_| RotationError::NotJoined)?;
            self.check_exclusions()?;
        }
        if let Some(drained) = self.drained.filter(|&at| !self.is_urgent && at > Instant::now()) {
            sleep_until(drained).await;
        }
        let rings = self.send(&KeyRequest::List).await?;
        match self.steps.next(&rings) {
            Step::Send(request) => {
                let members = self.send(&request).await?.len();
                if let KeyRequest::UseAmong(..) = request {
                    let allowance = self.serf.0.core.cluster.allowance(&self.taking_part);
                    self.drained = Some(Instant::now() + allowance.max(IN_TRANSIT));
                }
                Ok(Some((request, members)))
            }
            Step::Done => Ok(None),
            Step::Disturbed => Err(RotationError::Disturbed),
        }
    }

    /// Learns of the members that only others know. If some may still be unknown, the rotation stops.
    async fn take_census(&mut self) -> Result<(), NotJoined> {
        let cluster = &self.serf.0.core.cluster;
        let mut census = Census::take(cluster).await?;
        if self.is_urgent {
            return Ok(());
        }
        if !census.unheard.is_empty() {
            census = Census::take(cluster).await?;
        }
        for (names, why) in [(census.stranded, STRANDED), (census.unheard, UNHEARD)] {
            let names = names.into_iter().filter(|name| !self.excluded.contains(name));
            self.missing.extend(names.map(|name| (name, why.to_owned())));
        }
        Ok(())
    }

    /// Fails for a misspelt name, because the member that was meant would receive the key.
    fn check_exclusions(&mut self) -> Result<(), RotationError> {
        let cluster = &self.serf.0.core.cluster;
        let Census { absent, expired, .. } = Census::local(cluster);
        let mut result = Ok(());
        for name in &self.excluded {
            let is_known =
                cluster.member(name).is_some() || absent.contains(name) || expired.contains(name);
            if !is_known || **name == *cluster.name() {
                let why = if is_known { OWN } else { UNKNOWN };
                self.missing.insert(Arc::clone(name), why.to_owned());
                result = Err(RotationError::Exclusion);
            }
        }
        result
    }

    /// Waits for members that have only just left, because they would come back with the old key.
    async fn wait_for_restarts(&self) {
        let may_return = || {
            let members = self.serf.0.core.cluster.members();
            members.iter().filter(|it| !self.excluded.contains(it.name())).any(|it| {
                let age = host::wall_clock().duration_since(it.since);
                it.state == State::Left && age.is_ok_and(|age| age < RESTART)
            })
        };
        let waiting = async {
            while !self.is_urgent && may_return() {
                sleep(RESTART / 20).await;
            }
        };
        // In a large cluster, some member has always just left.
        let _ = timeout(RESTART, waiting).await;
    }

    /// Returns the keys that each member has reported.
    async fn send(&mut self, request: &KeyRequest) -> Result<Vec<Vec<Key>>, RotationError> {
        let is_asked = |name: &str| self.is_asked(name);
        let mut reports =
            self.serf.keys_of(request, is_asked).await.map_err(|_| RotationError::Stopped)?;
        if let KeyRequest::Install(_) | KeyRequest::UseAmong(..) = request {
            self.recipients.extend(reports.keys().cloned());
        }
        // A member that restarts leaves for a moment, and would come back without the later steps.
        let before = std::mem::take(&mut self.taking_part);
        for member in &before {
            reports
                .entry(Arc::clone(member))
                .or_insert_with(|| Err("it has left during the rotation".to_owned()));
        }
        let mut done = Vec::new();
        for (member, result) in reports {
            match result {
                Ok(KeyReport { keys, warning }) => {
                    self.taking_part.insert(Arc::clone(&member));
                    self.missing.extend(warning.map(|why| (member, why)));
                    done.push(keys);
                }
                Err(mut why) => {
                    if !before.is_empty() && !before.contains(&member) {
                        why += "; it has joined during the rotation, and may need a copy of the new keyring";
                    }
                    self.failed.insert(Arc::clone(&member));
                    self.missing.insert(member, why);
                }
            }
        }
        let has_failed_here = self.failed.contains(self.serf.0.core.cluster.name());
        let is_blind = self.missing.values().any(|why| why == TOO_MANY);
        if has_failed_here || is_blind || !(self.is_urgent || self.missing.is_empty()) {
            return Err(RotationError::Members);
        }
        Ok(done)
    }
}
