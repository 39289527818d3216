//! Serf's RPC, for the command `serf` and its client libraries. Both sides send MessagePack objects on one
//! connection: a header, and for some commands a body.

mod commands;
mod connection;
mod keys;
mod messages;
mod session;
mod streams;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing::debug;

use crate::agent::Agent;
use crate::listener;

const TARGET: &str = "mingle::serf_rpc";
/// The most connections at the same time. Further ones replace those that have not authenticated.
const MAX_CONNECTIONS: usize = 128;
/// The time for the responses in progress when the agent stops, such as that to `leave`.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// The socket, before it is served.
pub(crate) struct Port {
    listener: listener::Port,
    key: Option<Arc<str>>,
}

impl Port {
    pub(crate) async fn bind(address: SocketAddr, key: Option<&str>) -> io::Result<Self> {
        Ok(Self {
            listener: listener::Port::bind(address, MAX_CONNECTIONS).await?,
            key: key.map(Arc::from),
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves clients until `stop` is triggered.
    pub(crate) async fn serve(mut self, agent: Arc<Agent>, mut stop: oneshot::Receiver<()>) {
        let (mut open, (running, stopped)) = (JoinSet::new(), watch::channel(()));
        loop {
            let (stream, from, slot) = tokio::select! {
                accepted = self.listener.accept() => accepted,
                Some(_) = open.join_next() => continue,
                _ = &mut stop => break,
            };
            let (agent, key, stopped) = (Arc::clone(&agent), self.key.clone(), stopped.clone());
            open.spawn(async move {
                let crowded = || "too many are open".to_owned();
                let serving = async {
                    let (slot, eviction) = slot.ok_or_else(crowded)?;
                    tokio::select! {
                        biased;
                        served = session::serve(stream, from, slot, Arc::clone(&agent), key, stopped) => served,
                        _ = eviction => Err(crowded()),
                    }
                };
                if let Err(why) = serving.await {
                    agent.rpc_dropped.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    debug!(target: TARGET, %from, why, "closed a connection");
                }
            });
        }
        drop(running);
        let _ = tokio::time::timeout(LAST_WORDS, open.join_all()).await;
    }
}
