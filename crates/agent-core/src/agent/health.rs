//! Checks whether the agent works.

use std::time::{Duration, Instant};

use futures_util::FutureExt;
use mingle::Cluster;
use tokio::sync::Mutex;

use crate::error::{Code, Error};

/// The timeout for the node's answer: a little less than the second that Kubernetes waits by
/// default.
const TIMEOUT: Duration = Duration::from_millis(900);
/// The time for which an answer of the node is reused, so that many health checks cost it only one.
const FRESH: Duration = Duration::from_millis(100);

/// The time of the node's last answer to a health check.
#[derive(Debug, Default)]
pub struct HealthCheck(Mutex<Option<Instant>>);

impl HealthCheck {
    /// Fails unless the node runs and answers within [`TIMEOUT`].
    pub async fn run(&self, cluster: &Cluster) -> Result<(), Error> {
        let asking = async {
            let mut last = self.0.lock().await;
            if last.is_none_or(|at| at.elapsed() >= FRESH) {
                cluster.stats_of_node().await;
                *last = Some(Instant::now());
            }
        };
        let has_stopped = cluster.stopped().now_or_never().is_some();
        if !has_stopped && tokio::time::timeout(TIMEOUT, asking).await.is_ok() {
            return Ok(());
        }
        let detail = format!(
            "the agent has not responded within {TIMEOUT:?}, so other members may declare it \
             dead; check the CPU load of its machine, and restart the agent if this persists"
        );
        Err(Error::new(Code::Unresponsive, detail))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn an_agent_is_healthy_only_while_its_node_responds() {
        let runtime = || {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(1).enable_all().build().unwrap()
        };
        let (gossip, others) = (runtime(), runtime());
        let node = Cluster::builder("a").bind("127.0.0.1:0");
        let cluster = others.block_on(gossip.spawn(node.start())).unwrap().unwrap();
        let check = HealthCheck::default();
        let is_healthy = || others.block_on(check.run(&cluster)).is_ok();
        assert!(is_healthy());
        let (resume, stuck) = mpsc::channel::<()>();
        gossip.spawn(async move { stuck.recv() });
        while check.0.blocking_lock().is_some_and(|at| at.elapsed() < FRESH) {
            std::thread::yield_now();
        }
        assert!(!is_healthy());
        resume.send(()).unwrap();
        assert!(is_healthy());
        others.block_on(cluster.stop());
        assert!(!is_healthy());
    }
}
