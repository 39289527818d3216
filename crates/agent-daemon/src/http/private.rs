//! A second way into the agent, for its own handlers.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::map_request;
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::routes::router;
use crate::agent::Agent;
use crate::listener::{bind, serve};
use crate::settings::endpoint::ListenAddress;
use crate::task::spawn;

/// A Unix socket that needs neither TLS nor the token, because only the agent's user and root can
/// open it. Dropping this value removes it.
pub(crate) struct PrivateSocket {
    pub(crate) path: PathBuf,
    _folder: TempDir,
    _stop: oneshot::Sender<()>,
}

impl PrivateSocket {
    /// Serves requests in a new temporary folder.
    pub(crate) async fn open(agent: &Arc<Agent>) -> io::Result<Self> {
        let private = Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix("mingle-").permissions(private).tempdir()?;
        let (path, access) = (folder.path().join("http.sock"), Arc::clone(&agent.access));
        let connections = bind(&ListenAddress::Socket(path.clone()), Arc::clone(&access)).await?;
        let authorize = move |mut request: Request| {
            let value = access.token().and_then(|(token, _)| token.header().parse().ok());
            if let Some::<HeaderValue>(value) = value {
                request.headers_mut().insert(header::AUTHORIZATION, value);
            }
            std::future::ready(request)
        };
        let router = router(Arc::clone(agent)).layer(map_request(authorize));
        let (stop, stopped) = oneshot::channel();
        spawn(serve(connections, router, stopped));
        Ok(Self { path, _folder: folder, _stop: stop })
    }
}
