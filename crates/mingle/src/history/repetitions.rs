use std::sync::{Arc, Mutex};

use mingle_proto::Evidence;

use super::log_limit::LogLimit;
use crate::sync::lock;

/// State that makes repeated events cheap to store and to log.
#[derive(Debug, Default)]
pub(crate) struct Repetitions {
    /// The evidence of the last change. One view from a peer can change many members for one
    /// reason, which is then stored once.
    evidence: Mutex<Option<Arc<Evidence>>>,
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
}
