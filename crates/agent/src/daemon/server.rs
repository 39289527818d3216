//! Starts and stops the core together with its front ends.

use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::agent::Agent;
use crate::http;
use crate::listener::Connections;

/// Serves the clients of an agent until it is stopped.
pub(crate) struct Server {
    agent: Arc<Agent>,
    http: JoinHandle<()>,
    stop: oneshot::Sender<()>,
}

impl Server {
    pub(crate) fn start(connections: Connections, agent: Arc<Agent>) -> Self {
        agent.start();
        let (stop, stopped) = oneshot::channel();
        let http = tokio::spawn(http::serve(connections, Arc::clone(&agent), stopped));
        Self { agent, http, stop }
    }

    /// Accepts no further requests, ends all event streams, and waits for the requests in progress.
    pub(crate) async fn stop(self) {
        self.agent.end_streams();
        let _ = self.stop.send(());
        self.http.await.expect("serving does not panic");
    }
}
