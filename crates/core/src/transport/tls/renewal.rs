//! Reads files again from time to time.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use super::IdentityError;
use crate::sync::lock;

const TARGET: &str = "mingle::transport::tls::renewal";

/// The pause between two looks at files.
pub(super) const PAUSE: Duration = Duration::from_secs(10);

/// The schedule on which one set of files is read.
#[derive(Debug)]
pub(super) struct Renewal {
    pause: Duration,
    looked: Mutex<Instant>,
    /// The last error that was logged. It is locked while a thread reads, so that a disk that hangs
    /// holds only one.
    logged: Arc<tokio::sync::Mutex<Option<String>>>,
}

impl Renewal {
    pub(super) fn every(pause: Duration) -> Self {
        Self { pause, looked: Mutex::new(Instant::now()), logged: Arc::default() }
    }

    /// Calls `reload` on another thread if the pause is over. It returns `true` after a change.
    /// Files that were refused are tried each time, because a certificate can become valid.
    pub(super) fn start_if_due(
        &self,
        file: Option<&Path>,
        reload: impl FnOnce() -> Result<bool, IdentityError> + Send + 'static,
    ) {
        let mut looked = lock(&self.looked);
        if looked.elapsed() < self.pause {
            return;
        }
        *looked = Instant::now();
        let Ok(mut logged) = Arc::clone(&self.logged).try_lock_owned() else { return };
        let file = file.map(|file| tracing::field::debug(file.to_owned()));
        tokio::task::spawn_blocking(move || {
            let reloaded = reload();
            if matches!(reloaded, Ok(true)) {
                info!(target: TARGET, certificate = file, "read the certificate again");
            }
            let error = reloaded.err().map(|error| error.to_string());
            if let Some(error) = error.as_ref().filter(|_| error != *logged) {
                warn!(target: TARGET, %error, "still using the previous certificate, until the files are valid");
            }
            *logged = error;
        });
    }
}
