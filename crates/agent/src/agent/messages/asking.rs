//! A query that waits for its answer, from a mingle member or from a Serf agent.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mingle::serf::{self, Agents};
use mingle::{Call, Cluster, RespondError};
use tracing::warn;

use super::wire::{Query, QueryAnswer};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messages";

#[derive(Debug)]
pub(crate) enum Asking {
    Member(Call<Query>),
    Serf(Box<OfSerf>),
}

#[derive(Debug)]
pub(crate) struct OfSerf {
    cluster: Cluster,
    query: Query,
    original: serf::Query,
    arrived: Instant,
    is_answered: AtomicBool,
}

impl Asking {
    pub(super) fn of_serf(cluster: Cluster, mut original: serf::Query) -> Self {
        let (name, payload) = (original.name.clone(), std::mem::take(&mut original.payload));
        let (query, arrived) = (Query { name, ltime: original.time, payload }, Instant::now());
        Self::Serf(Box::new(OfSerf {
            cluster,
            query,
            original,
            arrived,
            is_answered: false.into(),
        }))
    }

    pub(crate) fn from(&self) -> &str {
        match self {
            Self::Member(call) => call.from(),
            Self::Serf(asking) => &asking.original.from,
        }
    }

    pub(crate) fn time_left(&self) -> Duration {
        match self {
            Self::Member(call) => call.time_left(),
            Self::Serf(asking) => asking.original.timeout.saturating_sub(asking.arrived.elapsed()),
        }
    }

    pub(super) fn respond(&self, answer: &QueryAnswer) -> Result<(), RespondError> {
        match (self, answer) {
            (Self::Member(call), _) => call.respond(answer),
            (Self::Serf(_), _) if self.time_left().is_zero() => Err(RespondError::NotAwaited),
            (Self::Serf(asking), QueryAnswer::Answered { payload, .. }) => asking.answer(payload),
            // Serf has no way to say that, and its own agents stay silent too.
            (Self::Serf(_), _) => Ok(()),
        }
    }
}

impl OfSerf {
    fn answer(&self, payload: &[u8]) -> Result<(), RespondError> {
        if self.is_answered.swap(true, Ordering::Relaxed) {
            return Err(RespondError::NotAwaited);
        }
        let (fitting, rest) = payload.split_at(payload.len().min(self.original.room()));
        if !rest.is_empty() {
            let (name, bytes) = (&*self.query.name, rest.len());
            warn!(target: TARGET, name, bytes, "dropped the end of an answer, because Serf takes only 1 KiB");
        }
        Agents::answer(&self.cluster, &self.original, fitting).map_err(|_| RespondError::NotAwaited)
    }
}

impl Deref for Asking {
    type Target = Query;

    fn deref(&self) -> &Query {
        match self {
            Self::Member(call) => call,
            Self::Serf(asking) => &asking.query,
        }
    }
}
