//! Builds the spans, and passes them to the SDK's batch processor.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{SpanContext, SpanKind, Status, TraceFlags};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, IdGenerator, RandomIdGenerator, SpanData, SpanEvents, SpanLinks,
    SpanProcessor,
};
use outbox_runtime::trace_context::TraceContext;
use outbox_sinks::{ErrorKind, Message, SendResult, error_kind_name};
use tokio::time::Instant;
use tracing::warn;

use crate::collector::{Collector, Target};
use crate::{Sends, TracingOptions};

/// Further spans are dropped while this many wait for the collector.
const MAX_QUEUED_SPANS: usize = 8192;
const MAX_SPANS_PER_REQUEST: usize = 512;
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

pub struct Tracer {
    processor: Arc<BatchSpanProcessor>,
    scope: InstrumentationScope,
}

impl Tracer {
    pub fn validate(options: &TracingOptions) -> Result<(), String> {
        Target::new(options).map(drop)
    }

    /// Starts the thread that exports the spans. Call this within the Tokio runtime.
    pub fn start(options: &TracingOptions, relay: &str) -> Result<Self, String> {
        let version = env!("CARGO_PKG_VERSION");
        let resource =
            Resource::builder_empty().with_service_name(options.service_name.clone()).with_attributes([
                KeyValue::new("service.version", version),
                KeyValue::new("service.instance.id", relay.to_owned()),
            ]);
        let collector = Collector::new(Target::new(options)?, &resource.build())?;
        let config = BatchConfigBuilder::default()
            .with_max_queue_size(MAX_QUEUED_SPANS)
            .with_max_export_batch_size(MAX_SPANS_PER_REQUEST)
            .with_scheduled_delay(EXPORT_INTERVAL);
        Ok(Self {
            processor: Arc::new(BatchSpanProcessor::new(collector, config.build())),
            scope: InstrumentationScope::builder("outbox").with_version(version).build(),
        })
    }

    /// Queues a span for each sampled message that was sent. This never waits.
    pub fn record(&self, sends: &Sends<'_>) {
        let mut end_times = None;
        for (index, (message, report)) in sends.messages.iter().zip(sends.reports).enumerate() {
            let headers = message.headers.iter().map(|(name, value)| (&**name, &**value));
            let Some(parent) = TraceContext::of(headers).filter(TraceContext::is_sampled) else { continue };
            let error_type = match &report.seen {
                SendResult::Accepted { .. } => None,
                // The sink has postponed the event without a send.
                SendResult::Refused(error)
                    if error.about == ErrorKind::Place && sends.sink.reports_causes() =>
                {
                    continue;
                }
                SendResult::Refused(error) if error.about == ErrorKind::Server => Some("server"),
                SendResult::Refused(error) => Some(error_kind_name(Some(error.about))),
                SendResult::Silent { .. } => Some(error_kind_name(None)),
                _ => continue,
            };
            let ended = end_times.get_or_insert_with(|| sends.progress.end_times(sends.messages))[index];
            let (now, wall_clock) = (Instant::now(), SystemTime::now());
            let state = parent.state.and_then(|state| state.parse().ok()).unwrap_or_default();
            let id = RandomIdGenerator::default().new_span_id();
            self.processor.on_end(SpanData {
                span_context: SpanContext::new(parent.trace_id.into(), id, TraceFlags::SAMPLED, false, state),
                parent_span_id: parent.span_id.into(),
                parent_span_is_remote: true,
                span_kind: SpanKind::Producer,
                // A destination template can have any number of results, which would make too many names.
                name: format!("send {}", message.queue).into(),
                start_time: wall_clock - (now - report.sent),
                end_time: wall_clock - (now - ended.unwrap_or(now)),
                attributes: attributes(sends, message, error_type),
                dropped_attributes_count: 0,
                events: SpanEvents::default(),
                links: SpanLinks::default(),
                status: if error_type.is_some() { Status::error("") } else { Status::Unset },
                instrumentation_scope: self.scope.clone(),
            });
        }
    }

    /// Exports the queued spans, for at most `time_left`.
    pub async fn shut_down(&self, time_left: Duration) {
        let processor = Arc::clone(&self.processor);
        let result = tokio::task::spawn_blocking(move || processor.shutdown_with_timeout(time_left)).await;
        if let Ok(Err(OTelSdkError::Timeout(_))) = result {
            warn!("dropped spans, because the collector did not respond before the shutdown");
        }
    }
}

/// Follows OpenTelemetry's messaging conventions. Payloads, header values, keys and error texts stay out.
fn attributes(sends: &Sends<'_>, message: &Message<'_>, error_type: Option<&'static str>) -> Vec<KeyValue> {
    let event = message.event;
    let system = match sends.sink.kind() {
        "sqs" => "aws_sqs",
        "sns" => "aws.sns",
        other => other,
    };
    let mut attributes = vec![
        KeyValue::new("messaging.system", system),
        KeyValue::new("messaging.operation.name", "send"),
        KeyValue::new("messaging.operation.type", "send"),
        KeyValue::new(
            "messaging.destination.name",
            message.destination.as_deref().unwrap_or(message.queue).to_owned(),
        ),
        KeyValue::new("messaging.message.id", event.id.to_string()),
        KeyValue::new("outbox.queue", message.queue.to_owned()),
        KeyValue::new("outbox.sink", sends.sink_name.to_owned()),
        KeyValue::new("outbox.attempt", i64::from(event.retry_count) + 1),
        KeyValue::new(
            "outbox.wait_seconds",
            (message.claimed_at - event.created_at).as_seconds_f64().max(0.0),
        ),
        KeyValue::new("outbox.outcome", if error_type.is_some() { "failed" } else { "accepted" }),
    ];
    attributes.extend(event.event_type.clone().map(|name| KeyValue::new("outbox.event.type", name)));
    attributes.extend(error_type.map(|name| KeyValue::new("error.type", name)));
    attributes
}
