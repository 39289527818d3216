//! Exports metrics and spans to an OpenTelemetry collector, by OTLP over HTTP.
//!
//! One task sends both at regular intervals. It reads the metrics just before it sends them. Spans
//! wait in a bounded queue, even while the collector is unavailable. Nothing else in the agent
//! waits for an export.

mod collector;
mod metrics;
mod spans;

use std::mem::discriminant;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;
use tracing::level_filters::LevelFilter;
use tracing::{Subscriber, info, warn};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

use self::collector::ExportError;
use self::spans::Spans;
use crate::agent::Agent;
use crate::agent::metrics::families;
use crate::settings::otel::{Collector, ENVIRONMENT, Signal, Variables};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::otel";

/// An export of metrics and spans to a collector.
pub(crate) struct Export {
    collector: Arc<Collector>,
    spans: Spans,
    provider: SdkTracerProvider,
    resource: Arc<ResourceAttributesWithSchema>,
    /// The problem that the log reported last, until the export works again.
    failure: Option<ExportError>,
}

/// Describes this agent to the collector. Variables can change the service name and add attributes.
fn resource(node: &str, variables: Variables<'_>) -> Resource {
    let builder = Resource::builder_empty()
        .with_service_name("mingle")
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
    match variables.service_name() {
        Some(name) => builder.with_service_name(name).build(),
        None => builder.build(),
    }
}

/// The maximum number of events in a span, enough for a join of 64 addresses.
const MAX_EVENTS: u32 = 128;

impl Export {
    pub(crate) fn new(collector: &Collector, node: &str) -> Self {
        let spans = Spans::default();
        let resource = resource(node, ENVIRONMENT);
        let attributes = ResourceAttributesWithSchema::from(&resource);
        let provider = SdkTracerProvider::builder()
            .with_span_processor(spans.clone())
            .with_resource(resource)
            .with_max_events_per_span(MAX_EVENTS)
            .build();
        let collector = Arc::new(collector.clone());
        Self { collector, spans, provider, resource: Arc::new(attributes), failure: None }
    }

    /// Returns the layer that exports this agent's spans and the events in them.
    pub(crate) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("mingle"))
            .with_location(false)
            .with_target(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            // The node's span lasts for as long as the agent, whose resource has the same name.
            .with_filter(
                Targets::new()
                    .with_target("mingle", LevelFilter::INFO)
                    .with_target("mingle::node", LevelFilter::OFF),
            )
    }

    /// Starts the export.
    pub(crate) fn start(self, agent: &Arc<Agent>) -> Exporting {
        let tracer = self.provider.tracer("mingle");
        // This task ends with the node.
        tokio::spawn(spans::of_events(agent.cluster.events(), tracer));
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(self.keep_sending(Arc::clone(agent), stopped));
        Exporting { stop, task }
    }

    async fn keep_sending(mut self, agent: Arc<Agent>, mut stopped: oneshot::Receiver<()>) {
        let started = SystemTime::now() - agent.started.elapsed();
        let mut turns = tokio::time::interval(self.collector.every);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let Self { collector, .. } = &self;
        info!(target: TARGET, %collector, every = ?collector.every, "exporting metrics and traces");
        loop {
            let is_last = tokio::select! {
                _ = turns.tick() => false,
                _ = &mut stopped => true,
            };
            if is_last && matches!(self.failure, Some(ExportError::Unavailable(_))) {
                return;
            }
            let result = self.send(&agent, started).await;
            self.log(result);
            if is_last {
                return;
            }
        }
    }

    async fn send(&self, agent: &Agent, started: SystemTime) -> Result<(), ExportError> {
        let metrics = metrics::request(&families(agent).await, started, &self.resource);
        let (collector, spans) = (Arc::clone(&self.collector), self.spans.clone());
        let resource = Arc::clone(&self.resource);
        let sending = tokio::task::spawn_blocking(move || {
            let metrics = collector::send(&collector, Signal::Metrics, &metrics);
            if matches!(metrics, Err(ExportError::Unavailable(_))) {
                return metrics;
            }
            // A collector that rejects metrics may still accept spans.
            let spans = spans.send(&collector, &resource);
            metrics.and(spans)
        });
        // The task is only aborted when the process ends.
        sending.await.unwrap_or(Ok(()))
    }

    /// Logs when the export fails, when it works again, and when spans were dropped.
    fn log(&mut self, result: Result<(), ExportError>) {
        let Self { collector, failure: reported, .. } = self;
        let spans_lost = if result.is_ok() { self.spans.take_lost() } else { 0 };
        match (&*reported, result) {
            (None, Ok(())) if spans_lost == 0 => {}
            (None, Ok(())) => {
                warn!(
                    target: TARGET,
                    spans_lost, "spans were dropped because too many ended between two exports"
                );
            }
            (Some(_), Ok(())) => {
                info!(
                    target: TARGET,
                    %collector, spans_lost, "metrics and traces are exported again"
                );
                *reported = None;
            }
            (Some(reported), Err(trouble)) if discriminant(reported) == discriminant(&trouble) => {}
            (_, Err(trouble)) => {
                let again_every = collector.every;
                warn!(
                    target: TARGET,
                    %collector, %trouble, ?again_every, "metrics and traces can't be exported"
                );
                *reported = Some(trouble);
            }
        }
    }
}

/// A running export.
pub(crate) struct Exporting {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The timeout for the last export.
const LAST_EXPORT_TIMEOUT: Duration = Duration::from_secs(2);

impl Exporting {
    /// Exports one last time, unless the collector is unavailable.
    pub(crate) async fn stop(self) {
        let _ = self.stop.send(());
        // A collector that does not answer must not delay the agent's end.
        let _ = tokio::time::timeout(LAST_EXPORT_TIMEOUT, self.task).await;
    }
}
