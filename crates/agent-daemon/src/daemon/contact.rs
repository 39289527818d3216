//! The variables with which `mingle` commands in a handler reach their agent.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

use crate::agent::Agent;
use crate::agent::handlers::ContactRequest;
#[cfg(unix)]
use crate::http::PrivateSocket;
use crate::process::Variables;
use crate::settings::endpoint::{self, ListenAddress};
use crate::settings::files;
use crate::task::spawn;

/// The task that tells handlers the way to their agent.
pub(super) struct Contact(JoinHandle<()>);

impl Contact {
    pub(super) fn start(
        agent: Arc<Agent>,
        mut requests: UnboundedReceiver<ContactRequest>,
    ) -> Self {
        Self(spawn(async move {
            let mut route = Route::default();
            while let Some(request) = requests.recv().await {
                // The handler may have been cut off.
                let _ = request.send(route.variables(&agent).await);
            }
        }))
    }

    /// Ends the task, and waits until its socket is removed.
    pub(super) async fn stop(self) {
        self.0.abort();
        let _ = self.0.await;
    }
}

/// The way from handlers to their agent.
#[derive(Default)]
struct Route {
    /// It is opened when a handler first needs it.
    #[cfg(unix)]
    socket: Option<PrivateSocket>,
}

impl Route {
    async fn variables(&mut self, agent: &Arc<Agent>) -> Variables {
        let token = agent.access.token().map(|(_, file)| file);
        // The agent does not know which name and authority its certificate needs, and a token
        // from a pipe is gone.
        let is_gone = token.as_deref().is_some_and(|file| !files::can_be_read_again(file));
        let place = if is_gone || agent.access.tls().is_some() {
            self.private(agent).await
        } else {
            Some(agent.http.clone())
        };
        let token = token.filter(|_| !is_gone).map(|file| absolute(&file).into());
        let mut variables = vec![("MINGLE_HTTP_TOKEN_FILE".to_owned(), token)];
        let mut set = |name: &str, value: String| {
            variables.push((name.to_owned(), Some(OsString::from(value))));
        };
        match place {
            Some(ListenAddress::Socket(path)) => {
                set(endpoint::VARIABLE, ListenAddress::Socket(absolute(&path)).to_string());
            }
            Some(place @ ListenAddress::Address(address)) => {
                set(endpoint::VARIABLE, place.to_string());
                if !place.is_local() && !address.ip().is_unspecified() {
                    // The agent itself was started with this flag.
                    set("MINGLE_HTTP_INSECURE", "true".to_owned());
                }
            }
            None => {}
        }
        variables
    }

    #[cfg(unix)]
    async fn private(&mut self, agent: &Arc<Agent>) -> Option<ListenAddress> {
        let socket = &mut self.socket;
        // Systems remove old temporary files.
        if socket.as_ref().is_none_or(|socket| !socket.path.exists()) {
            let opened = PrivateSocket::open(agent).await.inspect_err(|error| {
                tracing::warn!(
                    target: crate::agent::handlers::TARGET,
                    %error,
                    "can't create the socket through which handlers reach the agent; set TMPDIR \
                     to a writable directory with a short path"
                );
            });
            *socket = opened.ok();
        }
        socket.as_ref().map(|socket| ListenAddress::Socket(socket.path.clone()))
    }

    #[cfg(not(unix))]
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    async fn private(&mut self, _agent: &Arc<Agent>) -> Option<ListenAddress> {
        None
    }
}

/// Returns a path that still leads to the file after a handler has changed its folder.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
