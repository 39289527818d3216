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

use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing::debug;

use crate::agent::Agent;

const TARGET: &str = "mingle::serf_rpc";
/// The most connections at the same time. Further ones are closed.
const MAX_CONNECTIONS: usize = 128;
/// The time for the responses in progress when the agent stops, such as that to `leave`.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// The socket, before it is served.
pub(crate) struct Port {
    listener: TcpListener,
    key: Option<Arc<str>>,
}

impl Port {
    pub(crate) async fn bind(address: SocketAddr, key: Option<&str>) -> io::Result<Self> {
        Ok(Self { listener: TcpListener::bind(address).await?, key: key.map(Arc::from) })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.listener.local_addr().expect("a bound socket has an address")
    }

    /// Serves clients until `stop` is triggered.
    pub(crate) async fn serve(mut self, agent: Arc<Agent>, mut stop: oneshot::Receiver<()>) {
        let (mut open, (running, stopped)) = (JoinSet::new(), watch::channel(()));
        loop {
            let (stream, from) = tokio::select! {
                accepted = axum::serve::Listener::accept(&mut self.listener) => accepted,
                Some(_) = open.join_next() => continue,
                _ = &mut stop => break,
            };
            let serving =
                session::serve(stream, Arc::clone(&agent), self.key.clone(), stopped.clone());
            let (agent, has_room) = (Arc::clone(&agent), open.len() < MAX_CONNECTIONS);
            let report = move |why: &str| {
                agent.rpc_dropped.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                debug!(target: TARGET, %from, why, "closed a connection");
            };
            if has_room {
                open.spawn(async move { serving.await.unwrap_or_else(|why| report(&why)) });
            } else {
                report("too many are open");
            }
        }
        drop(running);
        let _ = tokio::time::timeout(LAST_WORDS, open.join_all()).await;
    }
}
