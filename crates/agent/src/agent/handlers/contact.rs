//! The variables with which `mingle` commands in a handler reach their agent.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::daemon::lifecycle::Running;
#[cfg(unix)]
use crate::http::PrivateSocket;
use crate::process::Variables;
use crate::settings::endpoint::{self, ListenAddress};
use crate::settings::files;

/// The way from handlers to their agent.
#[derive(Default)]
pub(super) struct Contact {
    /// It is opened when a handler first needs it.
    #[cfg(unix)]
    socket: tokio::sync::Mutex<Option<PrivateSocket>>,
}

impl Contact {
    pub(super) async fn variables(&self, running: &Arc<Running>) -> Variables {
        let token = running.access.token().map(|(_, file)| file);
        // The agent does not know which name and authority its certificate needs, and a token
        // from a pipe is gone.
        let is_gone = token.as_deref().is_some_and(|file| !files::can_be_read_again(file));
        let place = if is_gone || running.access.tls().is_some() {
            self.private(running).await
        } else {
            Some(running.http.clone())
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
    async fn private(&self, running: &Arc<Running>) -> Option<ListenAddress> {
        let mut socket = self.socket.lock().await;
        // Systems remove old temporary files.
        if socket.as_ref().is_none_or(|socket| !socket.path.exists()) {
            let opened = PrivateSocket::open(running).await.inspect_err(|error| {
                tracing::warn!(
                    target: super::TARGET,
                    %error,
                    "can't create the socket through which handlers reach the agent; set TMPDIR to \
                     a folder with a short path that the agent may write"
                );
            });
            *socket = opened.ok();
        }
        socket.as_ref().map(|socket| ListenAddress::Socket(socket.path.clone()))
    }

    #[cfg(not(unix))]
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    async fn private(&self, _running: &Arc<Running>) -> Option<ListenAddress> {
        None
    }

    /// Removes the socket.
    pub(super) async fn close(&self) {
        #[cfg(unix)]
        self.socket.lock().await.take();
    }
}

/// Returns a path that still leads to the file after a handler has changed its folder.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
