use std::sync::Arc;

use mingle::transport::Directory;
use mingle::{
    Cluster, DEFAULT_PORT, ExchangeEnd, JoinAddress, JoinError, JoinReport, RequestError,
};
use tracing::{info, warn};

use crate::agent::joining::attempts;
use crate::api::Attempt;
use crate::exit::Failure;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::joining";

/// Looks up the addresses until one is found, so that an agent does not start if all are
/// misspelled.
pub(crate) async fn resolve(
    addresses: &[String],
    directory: Option<&Arc<dyn Directory>>,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for text in addresses {
        let found = async {
            match directory.and_then(|directory| directory.find(text)) {
                Some(found) => found?.await,
                None => text.parse::<JoinAddress>()?.resolve(DEFAULT_PORT).await,
            }
        };
        match found.await {
            Ok(_) => return Ok(()),
            Err(error) => failures.push(error.to_string()),
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{}: check the spelling, or use --retry-join if the name does not exist yet",
        failures.join("; ")
    )))
}

/// Joins the cluster at the start. One address that answers is enough; the others are logged.
pub(crate) async fn at_start(cluster: &Cluster, addresses: &[String]) -> Result<(), Failure> {
    if addresses.is_empty() {
        return Ok(());
    }
    let report = cluster.join(addresses).await;
    if report.succeeded() {
        info!(target: TARGET, contacted = report.contacted(), "joined");
        if let Some(reasons) = reasons(&report) {
            warn!(target: TARGET, reasons, "can't join some addresses");
        }
        return Ok(());
    }
    let reasons = reasons(&report).unwrap_or_default();
    // If a node answered, its error says what to change, and a retry would not help.
    let advice = if is_unreachable(&report) {
        "; start one of them first, or use --retry-join to keep trying"
    } else {
        ""
    };
    Err(Failure::Failed(format!("can't join the cluster: {reasons}{advice}")))
}

/// Returns `true` if no node answered at any address, so that a later attempt may succeed.
fn is_unreachable(report: &JoinReport) -> bool {
    let tried = report.targets.iter().filter_map(|target| target.result.as_ref().ok()).flatten();
    tried.filter_map(|attempt| attempt.result.as_ref().err()).all(|error| {
        matches!(
            error,
            JoinError::Unreachable { .. }
                | JoinError::Request(RequestError::Exchange { end: ExchangeEnd::TimedOut, .. })
        )
    })
}

/// Lists the errors of the addresses that could not be joined.
fn reasons(report: &JoinReport) -> Option<String> {
    let reason = |attempt: Attempt| Some(format!("{:?}: {}", attempt.given, attempt.error?));
    let reasons: Vec<_> = attempts(report).into_iter().filter_map(reason).collect();
    (!reasons.is_empty()).then(|| reasons.join(", "))
}
