use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_proto::Evidence;

use super::log_limit::LogLimit;
use super::member::Member;
use super::timeline::Timeline;
use crate::sync::lock;

/// State that makes repeated events cheap to store and to log.
#[derive(Debug, Default)]
pub(crate) struct Repetitions {
    /// The evidence of the last change. One view from a peer can change many members for one
    /// reason, which is then stored once.
    evidence: Mutex<Option<Arc<Evidence>>>,
    /// The member that answered a ping last, until any member changes. Most probes go to the same
    /// one, and a search by name is slow with cold caches.
    answered: Mutex<Option<Arc<Member>>>,
    /// The log lines about this node's own refutations.
    pub(crate) refuted: Mutex<LogLimit>,
}

impl Repetitions {
    pub(crate) fn share(&self, evidence: Evidence) -> Arc<Evidence> {
        let mut last = lock(&self.evidence);
        match &*last {
            Some(same) if **same == evidence => Arc::clone(same),
            Some(_) | None => Arc::clone(last.insert(Arc::new(evidence))),
        }
    }

    /// Stores the round trip time in the member with this name.
    pub(crate) fn set_rtt(&self, timeline: &Timeline, name: &str, rtt: Duration) {
        let mut last = lock(&self.answered);
        if last.as_ref().is_none_or(|member| member.name_bytes() != name.as_bytes()) {
            *last = timeline.member(name);
        }
        last.iter().for_each(|member| member.set_rtt(rtt));
    }

    /// Notes that a member has got a new value.
    pub(crate) fn member_changed(&self) {
        *lock(&self.answered) = None;
    }
}
