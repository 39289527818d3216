//! Rejects the setting of a collector in builds without the `otel` feature.

use crate::exit::Failure;
use crate::secrets;

/// Never created in this build.
pub enum Collector {}

impl Collector {
    pub fn find(
        endpoint: Option<&str>,
        _warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Failure> {
        let Some(endpoint) = endpoint else { return Ok(None) };
        let given = secrets::hide_url(endpoint);
        Err(Failure::Invalid(format!(
            "--otlp-endpoint {given:?}: this program was built without OpenTelemetry; remove the \
             setting, or build with --features otel"
        )))
    }
}
