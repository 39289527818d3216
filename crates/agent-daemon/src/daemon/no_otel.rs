//! Replaces the export in builds without the `otel` feature.

use std::convert::Infallible;
use std::sync::Arc;

use tracing_subscriber::layer::Identity;

use crate::agent::Agent;
use crate::settings::otel::Collector;

/// Never created in this build.
pub(crate) struct Export(Infallible);

impl Export {
    pub(crate) fn new(collector: &Collector, _node: &str) -> Self {
        match *collector {}
    }

    pub(crate) fn layer(&self) -> Identity {
        match self.0 {}
    }

    pub(crate) fn start(self, _running: &Arc<Agent>) -> Exporting {
        match self.0 {}
    }
}

/// Never created in this build.
pub(crate) struct Exporting(Infallible);

impl Exporting {
    #[expect(clippy::unused_async, reason = "the real export has the same signature")]
    pub(crate) async fn stop(self) {
        match self.0 {}
    }
}
