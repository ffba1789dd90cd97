//! Makes a job's span part of the OpenTelemetry trace in the job's headers.

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, Status, TraceContextExt, TraceFlags};
use outbox_runtime::jobs::dispatch::ClaimedJob;
use outbox_runtime::trace_context::TraceContext;
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::job_error::JobError;

pub(crate) fn job_span(job: &ClaimedJob) -> Span {
    let (event, name) = (&job.event, format!("process {}", job.queue));
    let span = info_span!(
        "job",
        id = %event.id,
        r#type = event.event_type,
        attempt = job.attempt,
        otel.name = name,
        otel.kind = "consumer"
    );
    // This fails only if the application has no OpenTelemetry layer.
    let _ = span.set_parent(parent(job.trace_context()));
    span.set_attribute("messaging.system", "outbox");
    span.set_attribute("messaging.operation.type", "process");
    span.set_attribute("messaging.destination.name", job.queue.to_string());
    span.set_attribute("messaging.message.id", event.id.to_string());
    span
}

/// A job without a context starts a trace of its own.
fn parent(context: Option<TraceContext<'_>>) -> Context {
    let Some(TraceContext { trace_id, span_id, flags, state }) = context else { return Context::new() };
    let state = state.and_then(|state| state.parse().ok()).unwrap_or_default();
    let remote = SpanContext::new(trace_id.into(), span_id.into(), TraceFlags::new(flags), true, state);
    Context::new().with_remote_span_context(remote)
}

/// Marks the current span if the job has failed. The error's text is left out, because it may contain the application's data.
pub(crate) fn record_result(result: &Result<(), JobError>) {
    if result.as_ref().is_err_and(|error| !error.is_snooze()) {
        Span::current().set_status(Status::error(""));
    }
}
