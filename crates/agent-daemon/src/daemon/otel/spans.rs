use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use mingle::sync::lock;
use mingle::{EventKind, Events};
use opentelemetry::trace::{Span, Tracer};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracer, SpanData, SpanProcessor};

use super::collector::{self, ExportError};
use crate::settings::otel::{Collector, Signal};

/// Ended spans that wait for the next export. If there are too many, the oldest are dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Spans(Arc<Mutex<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    spans: VecDeque<SpanData>,
    lost: u64,
}

/// The maximum number of queued spans. They usually take about two megabytes.
const MAX_QUEUED: usize = 2048;
/// The maximum size of a text attribute, in bytes. Peers write some of these texts.
const MAX_TEXT: usize = 4096;
/// The maximum number of spans in one message.
const MAX_BATCH: usize = 512;

impl SpanProcessor for Spans {
    fn on_start(&self, _: &mut opentelemetry_sdk::trace::Span, _: &Context) {}

    fn on_end(&self, mut span: SpanData) {
        span.attributes.iter_mut().for_each(|attribute| cut_off(&mut attribute.value));
        let mut queue = self.queue();
        if queue.spans.len() == MAX_QUEUED {
            queue.spans.pop_front();
            queue.lost += 1;
        }
        queue.spans.push_back(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

impl Spans {
    /// Sends the queued spans. Keeps those that the collector may accept later.
    pub(super) fn send(
        &self,
        collector: &Collector,
        resource: &ResourceAttributesWithSchema,
    ) -> Result<(), ExportError> {
        for _ in 0..MAX_QUEUED / MAX_BATCH {
            let batch = self.take();
            if batch.is_empty() {
                break;
            }
            let resource_spans = group_spans_by_resource_and_scope(batch.clone(), resource);
            let request = ExportTraceServiceRequest { resource_spans };
            let result = collector::send(collector, Signal::Traces, &request);
            match &result {
                Ok(()) => {}
                Err(ExportError::Unavailable(_)) => self.put_back(batch),
                Err(ExportError::Refused(_)) => self.queue().lost += count(&batch),
            }
            result?;
        }
        Ok(())
    }

    /// Returns the number of spans that were lost since the last call.
    pub(super) fn take_lost(&self) -> u64 {
        std::mem::take(&mut self.queue().lost)
    }

    fn take(&self) -> Vec<SpanData> {
        let spans = &mut self.queue().spans;
        let first = spans.len().min(MAX_BATCH);
        spans.drain(..first).collect()
    }

    /// Puts spans back at the front. Drops the oldest if newer ones have taken their space.
    fn put_back(&self, mut batch: Vec<SpanData>) {
        let mut queue = self.queue();
        let room = MAX_QUEUED - queue.spans.len();
        let lost = batch.len().saturating_sub(room);
        queue.lost += count(&batch[..lost]);
        for span in batch.drain(lost..).rev() {
            queue.spans.push_front(span);
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // A panic elsewhere cannot leave the queue inconsistent, because each change is a single
        // step.
        lock(&self.0)
    }
}

fn cut_off(value: &mut Value) {
    if let Value::String(text) = value
        && text.as_str().len() > MAX_TEXT
    {
        let text = text.as_str();
        *value = crate::text::truncated(text, MAX_TEXT).to_owned().into();
    }
}

fn count(spans: &[SpanData]) -> u64 {
    u64::try_from(spans.len()).unwrap_or(u64::MAX)
}

/// Creates a span without a duration for each event of the node, until the node stops. Events are
/// not part of any other span.
pub(super) async fn of_events(mut events: Events, tracer: SdkTracer) {
    while let Some(event) = events.next().await {
        let name = match &event.kind {
            // `events_missed` counts the events of a gap.
            EventKind::Snapshot(_) | EventKind::Gap { .. } => continue,
            EventKind::Member(change) => format!("member {}", change.change.as_str()),
            kind => kind.as_str().replace('_', " "),
        };
        let mut attributes = vec![KeyValue::new("text", event.kind.to_string())];
        if let Some(member) = event.kind.name() {
            attributes.push(KeyValue::new("member", member.to_owned()));
        }
        let span = tracer.span_builder(name).with_start_time(event.at);
        span.with_attributes(attributes).start(&tracer).end_with_timestamp(event.at);
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::TracerProvider;
    use opentelemetry_sdk::trace::SdkTracerProvider;

    use super::*;

    fn names(spans: &[SpanData]) -> Vec<&str> {
        spans.iter().map(|span| &*span.name).collect()
    }

    #[test]
    fn the_oldest_spans_are_dropped_and_counted_if_there_are_too_many() {
        let spans = Spans::default();
        let provider = SdkTracerProvider::builder().with_span_processor(spans.clone()).build();
        let end = |name: String| provider.tracer("test").start(name).end();
        (0..MAX_QUEUED + 3).for_each(|number| end(number.to_string()));
        assert_eq!(spans.take_lost(), 3);
        let batch = spans.take();
        assert_eq!((batch.len(), names(&batch[..2])), (MAX_BATCH, vec!["3", "4"]));
        end("last".to_owned());
        spans.put_back(batch);
        assert_eq!((spans.take_lost(), spans.queue().spans.len()), (1, MAX_QUEUED));
        assert_eq!(names(&spans.take()[..2]), ["4", "5"]);
    }

    #[test]
    fn long_texts_are_cut_off_between_characters() {
        let cut = |text: String| {
            let mut value = text.into();
            cut_off(&mut value);
            value.as_str().len()
        };
        assert_eq!(cut("x".repeat(MAX_TEXT)), MAX_TEXT);
        assert_eq!(cut("x".repeat(MAX_TEXT + 1)), MAX_TEXT);
        assert_eq!(cut("é".repeat(MAX_TEXT) + "x"), MAX_TEXT);
        assert_eq!(cut("x".to_owned() + &"é".repeat(MAX_TEXT)), MAX_TEXT - 1);
        assert_eq!(cut("short".to_owned()), 5);
    }
}
