//! A query that waits for this node's answer, from a mingle member or from a Serf agent.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use super::error::MAX_PAYLOAD;
use super::wire::{self, QueryAnswer};
use crate::cluster::Cluster;
use crate::messaging::{Call, RespondError};
use crate::serf_layer;
use crate::shared::Shared;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messages";

/// A named question. The first answer counts.
///
/// If it is dropped without one, a mingle member learns at once that nobody here listens.
pub struct Query {
    shared: Arc<Shared>,
    asker: Asker,
}

enum Asker {
    Member(Call<wire::Query>),
    Agent { query: mingle_serf_core::Query, arrived: Instant, is_answered: AtomicBool },
}

impl Query {
    pub(super) fn of_member(cluster: &Cluster, call: Call<wire::Query>) -> Self {
        Self { shared: Arc::clone(&cluster.node.shared), asker: Asker::Member(call) }
    }

    pub(super) fn of_agent(cluster: &Cluster, query: mingle_serf_core::Query) -> Self {
        let asker = Asker::Agent { query, arrived: Instant::now(), is_answered: false.into() };
        Self { shared: Arc::clone(&cluster.node.shared), asker }
    }

    /// Returns the name. Peers choose it, so escape it before you show it.
    #[must_use]
    pub fn name(&self) -> &str {
        match &self.asker {
            Asker::Member(call) => &call.name,
            Asker::Agent { query, .. } => &query.name,
        }
    }

    /// Returns the content.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        match &self.asker {
            Asker::Member(call) => &call.payload,
            Asker::Agent { query, .. } => &query.payload,
        }
    }

    /// Returns the Lamport time.
    #[must_use]
    pub fn time(&self) -> u64 {
        match &self.asker {
            Asker::Member(call) => call.ltime,
            Asker::Agent { query, .. } => query.time,
        }
    }

    /// Returns the name of the member that asks.
    #[must_use]
    pub fn from(&self) -> &str {
        match &self.asker {
            Asker::Member(call) => call.from(),
            Asker::Agent { query, .. } => &query.from,
        }
    }

    /// Returns the time for which that member still waits.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        match &self.asker {
            Asker::Member(call) => call.time_left(),
            Asker::Agent { query, arrived, .. } => query.timeout.saturating_sub(arrived.elapsed()),
        }
    }

    /// Returns the most bytes of an answer.
    pub(super) fn room(&self) -> usize {
        match &self.asker {
            Asker::Member(_) => MAX_PAYLOAD,
            Asker::Agent { query, .. } => query.room(),
        }
    }

    /// Sends the answer. It is cut after 64 KiB, or after about 980 bytes for a Serf agent.
    ///
    /// # Errors
    ///
    /// Fails if the query has an answer already, or if the member no longer waits.
    pub fn answer(&self, payload: impl Into<Vec<u8>>) -> Result<(), RespondError> {
        self.answer_partly(payload.into(), 0)
    }

    /// Sends an answer of which `dropped` further bytes were cut off.
    ///
    /// # Errors
    ///
    /// Fails like [`Query::answer`].
    pub fn answer_partly(&self, mut payload: Vec<u8>, dropped: u64) -> Result<(), RespondError> {
        let (query, is_answered) = match &self.asker {
            Asker::Member(call) => {
                let dropped = dropped + cut(&mut payload, MAX_PAYLOAD);
                return call.respond(&QueryAnswer::Answered { payload, dropped });
            }
            Asker::Agent { query, is_answered, .. } => (query, is_answered),
        };
        if self.time_left().is_zero() || is_answered.swap(true, Ordering::Relaxed) {
            return Err(RespondError::NotAwaited);
        }
        let bytes = cut(&mut payload, query.room());
        if bytes > 0 {
            let name = self.name();
            warn!(target: TARGET, name, bytes, "truncated a response, because Serf accepts only 1 KiB");
        }
        let packets = query.answer(&payload).into_iter().flatten();
        serf_layer::send(&self.shared.traffic, packets).map_err(|_| RespondError::NotAwaited)
    }

    /// Reports a failure, with the output until then and the number of bytes that were cut off from it. A Serf
    /// agent gets nothing, because its protocol cannot say that.
    ///
    /// # Errors
    ///
    /// Fails like [`Query::answer`].
    pub fn fail(
        &self,
        reason: String,
        mut payload: Vec<u8>,
        dropped: u64,
    ) -> Result<(), RespondError> {
        let Asker::Member(call) = &self.asker else { return Ok(()) };
        let dropped = dropped + cut(&mut payload, MAX_PAYLOAD);
        let asker = self.shared.published.timeline.member(call.from());
        call.respond(&if payload.is_empty() {
            QueryAnswer::Failed { reason }
        } else if asker.and_then(|member| member.versions().dialect()) > Some(1) {
            QueryAnswer::FailedWith { reason, payload, dropped }
        } else {
            let output = String::from_utf8_lossy(&payload);
            QueryAnswer::Failed { reason: format!("{reason}; its output: {}", output.trim_end()) }
        })
    }
}

/// Returns the number of bytes that it has cut off.
fn cut(payload: &mut Vec<u8>, limit: usize) -> u64 {
    let rest = payload.len().saturating_sub(limit);
    payload.truncate(limit);
    rest as u64
}

impl Drop for Query {
    fn drop(&mut self) {
        if let Asker::Member(call) = &self.asker {
            // This has no effect after an answer.
            let _ = call.respond(&QueryAnswer::Unheard);
        }
    }
}

/// Leaves out the payload, which can be a key.
impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query")
            .field("name", &self.name())
            .field("from", &self.from())
            .finish_non_exhaustive()
    }
}
