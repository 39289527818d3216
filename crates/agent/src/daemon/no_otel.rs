//! Replaces the export in builds without the `otel` feature, and rejects its setting.

use std::convert::Infallible;
use std::sync::Arc;

use tracing_subscriber::layer::Identity;

use crate::commands::client;
use crate::daemon::lifecycle::Running;
use crate::exit::Failure;

/// Never created in this build.
pub(crate) struct Collector(Infallible);

impl Collector {
    pub(crate) fn find(
        endpoint: Option<&str>,
        _warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Failure> {
        let Some(endpoint) = endpoint else { return Ok(None) };
        let given = client::without_secrets(endpoint);
        Err(Failure::Invalid(format!(
            "--otlp-endpoint {given:?}: this program was built without OpenTelemetry; remove the \
             setting, or build with --features otel"
        )))
    }

    pub(crate) fn export(&self, _node: &str) -> Export {
        match self.0 {}
    }
}

/// Never created in this build.
pub(crate) struct Export(Infallible);

impl Export {
    pub(crate) fn layer(&self) -> Identity {
        match self.0 {}
    }

    pub(crate) fn start(self, _running: &Arc<Running>) -> Exporting {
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
