//! Builds the spans, and passes them to the SDK's batch processor.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{Link, SpanContext, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, IdGenerator, RandomIdGenerator, SpanData, SpanEvents, SpanLinks,
    SpanProcessor,
};
use outbox_runtime::trace_context::TraceContext;
use outbox_sinks::internal::error_kind_name;
use outbox_sinks::{ErrorKind, Message, SendResult};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::dropped::SpanCounts;
use crate::exporter::{self, Exporter};
use crate::settings::{self, ExportSettings};
use crate::transport::Transport;
use crate::{Sends, TracingOptions};

/// The flags "sampled" and "random trace id". W3C Trace Context requires that all others are cleared.
const KNOWN_FLAGS: u8 = 0b11;

pub struct Tracer {
    processor: Arc<BatchSpanProcessor>,
    transport: Transport,
    counts: Arc<SpanCounts>,
    scope: InstrumentationScope,
}

impl Tracer {
    pub fn validate(options: &TracingOptions) -> Result<(), String> {
        ExportSettings::new(options).map(drop)
    }

    /// Sends the collector an export without spans. Returns a description of the collector, or the problems.
    pub async fn check(options: &TracingOptions) -> Result<String, Vec<String>> {
        let settings = ExportSettings::new(options).map_err(|error| vec![error])?;
        let (collector, result) = (settings.collector(), exporter::probe(&settings).await);
        let mut problems = settings.ignored;
        problems.extend(result.err().map(|error| {
            format!("cannot export spans to {collector}: {error}; check tracing.endpoint and the collector")
        }));
        if problems.is_empty() { Ok(format!("{collector} accepts OTLP over HTTP")) } else { Err(problems) }
    }

    /// Starts the threads that export the spans.
    pub fn start(options: &TracingOptions, relay: &str) -> Result<Self, String> {
        let settings = ExportSettings::new(options)?;
        for problem in &settings.ignored {
            warn!(problem, "ignoring an OpenTelemetry variable");
        }
        let transport = Transport::new(&settings)?;
        let counts = Arc::new(SpanCounts::new(settings.collector(), settings.max_queued_spans));
        let exporter = Exporter::start(&transport, &settings::resource(options, relay), &counts)?;
        let config = BatchConfigBuilder::default()
            .with_max_queue_size(settings.max_queued_spans)
            .with_max_export_batch_size(settings.max_spans_per_request)
            .with_scheduled_delay(settings.export_interval);
        Ok(Self {
            processor: Arc::new(BatchSpanProcessor::new(exporter, config.build())),
            transport,
            counts,
            scope: InstrumentationScope::builder("outbox").with_version(env!("CARGO_PKG_VERSION")).build(),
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
            if !self.counts.try_queue() {
                continue;
            }
            let ended = end_times.get_or_insert_with(|| sends.progress.end_times(sends.messages))[index];
            let (now, wall_clock) = (Instant::now(), SystemTime::now());
            let state = parent.state.and_then(parse_state).unwrap_or_default();
            let flags = TraceFlags::new(parent.flags & KNOWN_FLAGS);
            let (trace_id, parent_id) = (parent.trace_id.into(), parent.span_id.into());
            let creation = SpanContext::new(trace_id, parent_id, flags, true, state);
            let (id, state) = (RandomIdGenerator::default().new_span_id(), creation.trace_state().clone());
            let mut links = SpanLinks::default();
            links.links.push(Link::with_context(creation));
            self.processor.on_end(SpanData {
                span_context: SpanContext::new(trace_id, id, flags, false, state),
                parent_span_id: parent_id,
                parent_span_is_remote: true,
                // The messaging conventions reserve `Producer` for a span whose context is put into the message.
                span_kind: SpanKind::Client,
                // A destination template can have any number of results, which would make too many names.
                name: format!("send {}", message.queue).into(),
                start_time: wall_clock - (now - report.sent),
                end_time: wall_clock - (now - ended.unwrap_or(now)),
                attributes: attributes(sends, message, error_type),
                dropped_attributes_count: 0,
                events: SpanEvents::default(),
                links,
                status: if error_type.is_some() { Status::error("") } else { Status::Unset },
                instrumentation_scope: self.scope.clone(),
            });
        }
    }

    /// Exports the queued spans, for at most `time_left`.
    pub async fn shut_down(&self, time_left: Duration) {
        self.transport.begin_shutdown();
        let (processor, (done, is_done)) = (Arc::clone(&self.processor), oneshot::channel());
        // The runtime would wait for its own blocking threads before the process could exit.
        std::thread::spawn(move || done.send(processor.shutdown_with_timeout(time_left)));
        let _ = timeout(time_left, is_done).await;
        self.counts.report_at_shutdown();
    }
}

/// Parses a `tracestate`. The standard allows empty members and white space around members, but the library's
/// parser does not.
fn parse_state(header: &str) -> Option<TraceState> {
    let members: Vec<&str> = header.split(',').map(str::trim).filter(|member| !member.is_empty()).collect();
    members.join(",").parse().ok()
}

/// Follows OpenTelemetry's messaging conventions. Payloads, header values, keys and error texts stay out.
fn attributes(sends: &Sends<'_>, message: &Message<'_>, error_type: Option<&'static str>) -> Vec<KeyValue> {
    let event = message.event;
    let system = match sends.sink.kind() {
        "sqs" => "aws_sqs",
        "sns" => "aws.sns",
        "pubsub" => "gcp_pubsub",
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
