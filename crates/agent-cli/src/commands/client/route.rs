//! The connections to one agent, and the memory of its last failure.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::sync::lock;
use tokio_rustls::rustls::ClientConfig;
use ureq::Agent;
use ureq::unversioned::transport::TcpConnector;

use super::{dial, tls};
use crate::exit::Failure;
use crate::settings::endpoint::Target;

/// One of the agents of a client.
pub(super) struct Route {
    pub(super) target: Target,
    pub(super) http: Agent,
    /// The time of its last failure, unless it has responded since.
    failed_at: Mutex<Option<Instant>>,
    has_responded: AtomicBool,
}

/// The time for which an agent that has failed is tried last.
const AVOIDED: Duration = Duration::from_secs(30);

impl Route {
    pub(super) fn new(target: Target, trust: Option<&Arc<ClientConfig>>) -> Result<Self, Failure> {
        let config =
            Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None);
        let config = config.build();
        let http = match &target {
            Target::Url(url) if url.starts_with("https:") => {
                let Some(trust) = trust else {
                    return Err(Failure::Invalid(format!(
                        "no certificate is trusted for {target}; give --http-ca or MINGLE_HTTP_CA"
                    )));
                };
                tls::agent(config, Arc::clone(trust))
            }
            Target::Url(_) => dial::agent(config, TcpConnector::default()),
            #[cfg(unix)]
            Target::Socket(path) => super::socket::agent(config, path),
            #[cfg(not(unix))]
            Target::Socket(_) => {
                return Err(Failure::Invalid(format!(
                    "{target}: this system has no Unix sockets; use an address"
                )));
            }
        };
        Ok(Self {
            target,
            http,
            failed_at: Mutex::default(),
            has_responded: AtomicBool::new(false),
        })
    }

    /// Returns `true` until the agent has responded once.
    pub(super) fn is_new(&self) -> bool {
        !self.has_responded.load(Ordering::Relaxed)
    }

    pub(super) fn is_avoided(&self) -> bool {
        lock(&self.failed_at).is_some_and(|at| at.elapsed() < AVOIDED)
    }

    /// Returns `true` for the first failure since the agent has last responded.
    pub(super) fn note_failure(&self) -> bool {
        lock(&self.failed_at).replace(Instant::now()).is_none()
    }

    pub(super) fn note_response(&self) {
        *lock(&self.failed_at) = None;
        self.has_responded.store(true, Ordering::Relaxed);
    }
}
