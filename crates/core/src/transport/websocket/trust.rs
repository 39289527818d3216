use std::io;
use std::sync::{Arc, Mutex};

use tokio_rustls::rustls::ClientConfig;

use crate::sync::lock;
use crate::transport::refusal::Explained;
use crate::transport::tls::authority::Handshake;
use crate::transport::tls::{Authority, Identity};

/// The authorities whose certificates URLs may have.
#[derive(Clone, Debug)]
pub(super) enum Trust {
    /// Those of the system, once they are read.
    System(Arc<Mutex<Option<Authority>>>),
    Authority(Authority),
    /// The authority of an identity, which this node also shows.
    Identity(Identity),
}

impl Default for Trust {
    fn default() -> Self {
        Self::System(Arc::default())
    }
}

impl Trust {
    /// Begins a handshake, and returns the settings for it.
    pub(super) fn client(&self) -> io::Result<(Handshake, Arc<ClientConfig>)> {
        let authority = match self {
            Self::Identity(identity) => {
                let handshake = identity.authority().handshake();
                return Ok((handshake, Arc::clone(&identity.current()?.client_by_name)));
            }
            Self::Authority(authority) => authority.clone(),
            Self::System(read) => {
                let mut read = lock(read);
                let found = read.clone().or_else(|| Authority::of_system().ok());
                read.insert(found.ok_or_else(|| io::Error::other(Explained::new(NONE)))?).clone()
            }
        };
        Ok((authority.handshake(), Arc::new(authority.client().map_err(io::Error::other)?)))
    }

    /// Reads the files again from time to time, and never returns. The authorities of the system
    /// are only read again for a handshake.
    pub(super) async fn keep_fresh<T>(&self) -> T {
        match self {
            Self::System(_) => std::future::pending().await,
            Self::Authority(authority) => authority.keep_fresh().await,
            Self::Identity(identity) => identity.keep_fresh().await,
        }
    }
}

const NONE: &str = "this machine knows no certificate authorities; install the package ca-certificates, or \
     specify a CA file in the settings";
