//! Fails open: while no member responds to this node, its own network may be the cause, so the
//! instances of members that fall silent keep their last status.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which the instances of a silent member keep their last status.
pub const MAX_CUT_OFF: Duration = Duration::from_secs(300);
/// The time after which a silence counts. Most false suspicions are refuted sooner.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);
/// The longest time that members get to refute their deaths when the network is back.
const RECOVERY: Duration = Duration::from_secs(10);
/// The fewest other members with which a node fails open. If there is only one, its failure is at
/// least as likely as a local one.
const MIN_OTHERS: usize = 2;

/// The time in which a node keeps the last status of silent members, because no member responds to
/// it and the fault is probably in its own network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutOff {
    /// The number of silent members.
    pub silent: usize,
    /// The longest time that it can still last.
    pub left: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Isolation {
    /// `true` from a probe without any response until a member responds.
    is_isolated: bool,
    episode: Option<Episode>,
}

#[derive(Debug)]
struct Episode {
    began: Duration,
    /// The members that keep their status. A member is added only at the moment when it falls
    /// silent, so an instance that was dropped cannot return.
    excused: BTreeSet<Arc<str>>,
    /// `true` if an excuse has changed the status of an instance. Most episodes end before that.
    has_effect: bool,
    /// The earlier end, once a member has responded.
    recovered: Option<Duration>,
}

impl Isolation {
    /// Notes that a member has stopped responding. `others` is the number of other members that
    /// responded until now, including this one.
    pub(crate) fn fall_silent(&mut self, member: &Arc<str>, others: usize, now: Duration) {
        if self.is_isolated && (self.episode.is_some() || others >= MIN_OTHERS) {
            let excused = BTreeSet::new();
            let new = Episode { began: now, excused, has_effect: false, recovered: None };
            self.episode.get_or_insert(new).excused.insert(Arc::clone(member));
        }
    }

    pub(crate) fn note_death(&mut self, member: &str) {
        if let Some(episode) = &mut self.episode {
            episode.has_effect |= episode.excused.contains(member);
        }
    }

    pub(crate) fn forget(&mut self, member: &str) {
        self.episode.take_if(|it| it.excused.remove(member) && it.excused.is_empty());
    }

    pub(crate) const fn set_isolated(&mut self, is_isolated: bool) {
        self.is_isolated = is_isolated;
    }

    pub(crate) const fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Returns `true` if the member's silence does not count now.
    pub(crate) fn excuses(&self, member: &str) -> bool {
        self.episode.as_ref().is_some_and(|episode| episode.excused.contains(member))
    }

    pub(crate) fn cut_off(&self, now: Duration) -> Option<CutOff> {
        let episode = self.episode.as_ref()?;
        let left = episode.limit().saturating_sub(now);
        let has_effect = episode.has_effect || episode.began + PATIENCE <= now;
        has_effect.then_some(CutOff { silent: episode.excused.len(), left })
    }

    pub(crate) fn due(&self) -> Option<Duration> {
        let episode = self.episode.as_ref()?;
        Some(episode.recovered.map_or(episode.limit(), |at| at.min(episode.limit())))
    }

    /// Applies the time, and returns the members whose excuse has ended.
    pub(crate) fn update(&mut self, now: Duration) -> BTreeSet<Arc<str>> {
        let Some(episode) = &mut self.episode else { return BTreeSet::new() };
        // A short episode may have been a mistake, which must not keep dead instances for long.
        let recovered = now + RECOVERY.min(now.saturating_sub(episode.began));
        episode.recovered = (!self.is_isolated).then(|| episode.recovered.unwrap_or(recovered));
        let is_over = self.due().is_some_and(|due| due <= now);
        self.episode.take_if(|_| is_over).map(|episode| episode.excused).unwrap_or_default()
    }
}

impl Episode {
    fn limit(&self) -> Duration {
        self.began + MAX_CUT_OFF
    }
}
