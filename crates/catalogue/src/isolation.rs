//! Notices that this node is cut off, so that it does not take all instances for dead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which the instances of a silent member keep their last status.
pub const MAX_CUT_OFF: Duration = Duration::from_secs(300);
/// The time after which a silence counts. Most false suspicions are refuted sooner.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);
/// Members that fall silent within this time do so together.
const TOGETHER: Duration = Duration::from_secs(60);
/// The longest time that members get to refute their deaths when the network is back.
const RECOVERY: Duration = Duration::from_secs(10);
/// The number of members in a row that do not answer, after which the node seems to reach none. The
/// helpers of a probe count, because a node that is alone would take minutes to probe half of a cluster.
const UNANSWERED: usize = 3;

/// The time in which a node keeps the last status of silent members, because the fault is probably in
/// its own network: most members have fallen silent together, or none answers at all.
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
    /// The members that have fallen silent lately, and since when they are.
    silent: BTreeMap<Arc<str>, Duration>,
    /// Those of them that count as dead.
    dead: BTreeSet<Arc<str>>,
    /// `true` from such a death until any member is heard.
    is_in_doubt: bool,
    unanswered: usize,
    episode: Option<Episode>,
}

#[derive(Clone, Copy, Debug)]
struct Episode {
    began: Duration,
    /// The latest end.
    until: Duration,
    /// The earlier end, once its cause is over.
    recovered: Option<Duration>,
}

impl Isolation {
    pub(crate) fn fall_silent(&mut self, member: &Arc<str>, now: Duration) {
        self.silent.entry(Arc::clone(member)).or_insert(now);
    }

    pub(crate) fn note_death(&mut self, member: &Arc<str>) {
        if self.silent.contains_key(member) && self.dead.insert(Arc::clone(member)) {
            self.is_in_doubt = true;
        }
    }

    pub(crate) fn forget(&mut self, member: &str) {
        self.dead.remove(member);
        self.silent.remove(member);
    }

    pub(crate) const fn note_failed_probe(&mut self, unanswered: u32) {
        let before = if unanswered == 0 { 0 } else { self.unanswered };
        self.unanswered = before.saturating_add(unanswered as usize);
    }

    pub(crate) const fn note_contact(&mut self) {
        (self.unanswered, self.is_in_doubt) = (0, false);
    }

    pub(crate) const fn awaits_contact(&self) -> bool {
        self.unanswered > 0 || self.is_in_doubt
    }

    /// Returns `true` if the member's silence does not count now.
    pub(crate) fn excuses(&self, member: &str) -> bool {
        self.episode.is_some() && self.silent.contains_key(member)
    }

    pub(crate) fn cut_off(&self, now: Duration) -> Option<CutOff> {
        let left = self.episode?.until.saturating_sub(now);
        Some(CutOff { silent: self.silent.len(), left })
    }

    pub(crate) fn due(&self) -> Option<Duration> {
        self.episode.map(|it| it.recovered.map_or(it.until, |recovered| recovered.min(it.until)))
    }

    /// Decides anew. `answering` is the number of members that are not silent, this node included.
    /// Returns the members whose excuse has begun or ended.
    pub(crate) fn update(&mut self, now: Duration, answering: usize) -> Vec<Arc<str>> {
        if self.due().is_some_and(|due| due <= now) {
            self.dead.clear();
            self.episode = None;
            // They must not be excused again, or their instances could stay for ever.
            return std::mem::take(&mut self.silent).into_keys().collect();
        }
        if self.episode.is_none() {
            self.silent.retain(|_, since| now <= *since + TOGETHER);
            // The network has worked since their deaths, and no others have followed. A later outage is
            // therefore not the cause.
            if !self.is_in_doubt && self.silent.keys().all(|member| self.dead.contains(member)) {
                self.silent.clear();
            }
            self.dead.retain(|member| self.silent.contains_key(member));
        }
        let silent = self.silent.values().filter(|&&since| since + PATIENCE <= now).count();
        let unheard = silent.max(self.unanswered);
        let is_majority = unheard >= 2 && 2 * unheard > answering + self.silent.len();
        let is_cut_off = silent > 0 && (is_majority || self.unanswered >= UNANSWERED);
        match (&mut self.episode, self.silent.values().min()) {
            (None, Some(&first)) if is_cut_off => {
                let until = first + MAX_CUT_OFF;
                self.episode = Some(Episode { began: now, until, recovered: None });
                return self.silent.keys().cloned().collect();
            }
            (Some(_), None) => self.episode = None,
            (Some(episode), Some(_)) if is_cut_off => episode.recovered = None,
            // A short one may have been a mistake, which must not keep dead instances for long.
            (Some(Episode { began, recovered, .. }), Some(_)) => {
                recovered.get_or_insert(now + RECOVERY.min(now.saturating_sub(*began)));
            }
            (None, _) => {}
        }
        Vec::new()
    }
}
