//! Joins through the node's task, at one address after another.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{ExchangeEnd, RequestError};
use tokio::sync::{mpsc, oneshot};
use tracing::field::{self, Empty};
use tracing::{Instrument, debug, info, info_span, warn};

use super::{Command, Failed};
use crate::host::runtime::sleep;
use crate::join::report::{JoinAttempt, JoinError, JoinReport, JoinTarget};
use crate::registry::lookup::Lookup;
use crate::streams::exchange::Detail;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::join";

/// Joins at all addresses of all texts, one after another. It has no handle while it waits, so the
/// node still stops when its last handle is dropped.
pub(crate) async fn join(
    commands: &mpsc::WeakSender<Box<Command>>,
    given: Vec<String>,
    lookup: &Lookup,
) -> JoinReport {
    let span = info_span!(target: TARGET, "join", addresses = given.join(" "), report = Empty);
    let report = join_each(commands, given, lookup).instrument(span.clone()).await;
    span.record("report", field::display(&report));
    report
}

async fn join_each(
    commands: &mpsc::WeakSender<Box<Command>>,
    given: Vec<String>,
    lookup: &Lookup,
) -> JoinReport {
    let mut targets = Vec::with_capacity(given.len());
    for given in given {
        let result = match lookup.find(&given).await {
            Err(error) => Err(error),
            Ok(addresses) => {
                let mut results = Vec::with_capacity(addresses.len());
                for address in addresses {
                    let result = join_one(commands, address).await;
                    debug!(target: TARGET, %address, given = ?given, ?result, "tried to join");
                    results.push(JoinAttempt { address, result });
                }
                Ok(results)
            }
        };
        targets.push(JoinTarget { given, result });
    }
    JoinReport { targets }
}

pub(crate) async fn join_one(
    commands: &mpsc::WeakSender<Box<Command>>,
    to: SocketAddr,
) -> Result<u32, JoinError> {
    let (reply, answer) = oneshot::channel();
    let sender = commands.upgrade().ok_or(JoinError::Stopped)?;
    sender.send(Box::new(Command::Join { to, reply })).await.map_err(|_| JoinError::Stopped)?;
    drop(sender);
    Ok(answer.await.map_err(|_| JoinError::Stopped)??)
}

/// Tries the seeds until one of them answers or the node has stopped.
pub(crate) async fn join_seeds(
    commands: &mpsc::WeakSender<Box<Command>>,
    seeds: Vec<String>,
    lookup: &Lookup,
    retry_interval: Duration,
) {
    while !seeds.is_empty() && commands.strong_count() > 0 {
        let report = join(commands, seeds.clone(), lookup).await;
        if report.succeeded() {
            info!(target: TARGET, contacted = report.contacted(), "joined");
            return;
        }
        if report.is_over() {
            return;
        }
        warn!(target: TARGET, %report, ?retry_interval, "no seed responded; trying again");
        sleep(retry_interval).await;
    }
}

impl From<Failed> for JoinError {
    fn from(failed: Failed) -> Self {
        if let Some(name) = failed.error.stranger() {
            return Self::Stranger { name: name.into() };
        }
        match (failed.error, failed.detail) {
            (RequestError::Exchange { end: ExchangeEnd::Unreachable, .. }, Detail::Io(kind)) => {
                Self::Unreachable { kind }
            }
            (_, Detail::Transport(reason)) => Self::Transport { reason },
            (RequestError::Exchange { end: ExchangeEnd::Closed, .. }, _)
            | (_, Detail::Io(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)) => {
                Self::Unanswered
            }
            (RequestError::Remote { text, .. }, _) => Self::Remote { text },
            (_, Detail::Refused(reason)) => Self::Refused { reason },
            (error, Detail::Io(_) | Detail::None | Detail::NotConnected) => Self::Request(error),
        }
    }
}
