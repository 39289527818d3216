//! The health checks for supervisors such as Kubernetes.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::StatusCode;
use futures_util::FutureExt;
use mingle::{Cluster, State as MemberState};
use tokio::sync::Mutex;

use super::Agent;
use super::openapi::Refusals;
use super::problem::Refusal;

/// The timeout for the node's answer: a little less than the second that Kubernetes waits by
/// default.
const TIMEOUT: Duration = Duration::from_millis(900);
/// The time for which an answer of the node is reused, so that many health checks cost it only one.
const FRESH: Duration = Duration::from_millis(100);

/// The time of the node's last answer to a health check.
#[derive(Debug, Default)]
pub(crate) struct HealthCheck(Mutex<Option<Instant>>);

impl HealthCheck {
    /// Returns `true` if the node runs and answers within [`TIMEOUT`].
    async fn responds(&self, cluster: &Cluster) -> bool {
        let asking = async {
            let mut last = self.0.lock().await;
            if last.is_none_or(|at| at.elapsed() >= FRESH) {
                cluster.stats().await;
                *last = Some(Instant::now());
            }
        };
        let has_stopped = cluster.stopped().now_or_never().is_some();
        !has_stopped && tokio::time::timeout(TIMEOUT, asking).await.is_ok()
    }
}

/// Checks that the agent works.
///
/// Fails with 503 if the thread that runs the protocol does not respond within 0.9 s. Other members
/// may then declare the agent dead. If this lasts, restart it.
#[utoipa::path(
    get,
    path = "/healthz",
    security(()),
    responses((status = 200, description = "The agent works", body = String), Refusals)
)]
pub(super) async fn alive(State(running): Agent) -> Result<&'static str, Refusal> {
    if running.health_check.responds(&running.cluster).await {
        return Ok("ok\n");
    }
    let detail = format!(
        "the agent has not responded within {TIMEOUT:?}, so other members may declare it dead; \
         check the CPU load of its machine, and restart the agent if this lasts"
    );
    Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail))
}

/// Checks that the agent is in the cluster.
///
/// Succeeds once a node has answered a join, or at once without `--join` and `--retry-join`. Fails
/// with 503 before that, while a store is behind because of its size, and when the agent leaves.
#[utoipa::path(
    get,
    path = "/readyz",
    security(()),
    responses((status = 200, description = "The agent is in the cluster", body = String), Refusals)
)]
pub(super) async fn ready(State(running): Agent) -> Result<&'static str, Refusal> {
    let unready = |detail| Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail));
    let has_seeds = running.has_seeds.load(Ordering::Relaxed);
    let has_joined = running.cluster.joined().now_or_never() == Some(true);
    match running.cluster.local().state {
        MemberState::Left | MemberState::Dead => unready("the agent is leaving"),
        MemberState::Alive | MemberState::Suspect if has_seeds && !has_joined => {
            unready("no address of --join or --retry-join has answered yet; see the agent's log")
        }
        MemberState::Alive | MemberState::Suspect if running.stores.is_behind() => unready(
            "a store is behind, because other agents have far more data than --store-size allows \
             here; give all agents the same size, or remove entries",
        ),
        MemberState::Alive | MemberState::Suspect => Ok("ok\n"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;
    use crate::daemon::lifecycle::{Running, Security};
    use crate::settings::choices::Profile;

    #[test]
    fn an_agent_is_healthy_only_while_its_node_responds() {
        let runtime = || {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(1).enable_all().build().unwrap()
        };
        let (gossip, others) = (runtime(), runtime());
        let node = Cluster::builder("a").bind("127.0.0.1:0");
        let cluster = others.block_on(gossip.spawn(node.start())).unwrap().unwrap();
        let place = "127.0.0.1:1".parse().unwrap();
        let running = Running::new(cluster, place, Profile::Local, Security::Loopback);
        let running = Arc::new(running);
        let is_healthy = || others.block_on(alive(State(Arc::clone(&running)))).is_ok();
        assert!(is_healthy());
        let (resume, stuck) = mpsc::channel::<()>();
        gossip.spawn(async move { stuck.recv() });
        while running.health_check.0.blocking_lock().is_some_and(|at| at.elapsed() < FRESH) {
            std::thread::yield_now();
        }
        assert!(!is_healthy());
        resume.send(()).unwrap();
        assert!(is_healthy());
        others.block_on(running.cluster.stop());
        assert!(!is_healthy());
    }
}
