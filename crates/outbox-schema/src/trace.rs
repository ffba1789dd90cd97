//! Reads the OpenTelemetry trace context from the current `tracing` span.

use opentelemetry::trace::TraceContextExt;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::{MAX_HEADER_VALUE_BYTES, MAX_HEADERS, NewEvent};

impl NewEvent {
    /// Adds the current span's `traceparent` and `tracestate` headers, unless `traceparent` is set or no trace is active.
    ///
    /// `enqueue` does this automatically. Call it yourself if you build the event in one span and enqueue it
    /// in another.
    #[must_use]
    pub fn traced(self) -> Self {
        if self.headers.iter().any(|(name, _)| name == "traceparent") {
            return self;
        }
        let Some((parent, state)) = current_headers() else { return self };
        // The state comes from the request, and must not make the event invalid.
        let has_room = self.headers.len() + 2 <= MAX_HEADERS
            && (1..=MAX_HEADER_VALUE_BYTES).contains(&state.len())
            && !state.contains(char::is_control)
            && self.headers.iter().all(|(name, _)| name != "tracestate");
        self.header("traceparent", parent).headers(has_room.then_some(("tracestate", state)))
    }
}

/// Returns the current span as a W3C `traceparent` and `tracestate`, or `None` if no trace is active.
fn current_headers() -> Option<(String, String)> {
    let context = tracing::Span::current().context();
    let span = context.span();
    let span = span.span_context();
    let parent = || format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags().to_u8());
    span.is_valid().then(|| (parent(), span.trace_state().header()))
}

#[cfg(test)]
mod tests {
    use opentelemetry::Context;
    use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
    use tracing_opentelemetry::OpenTelemetrySpanExt;
    use tracing_subscriber::layer::SubscriberExt;

    use crate::NewEvent;

    fn event() -> NewEvent {
        NewEvent::new("Order", "101")
    }

    /// Runs `body` in a span that has a remote parent.
    fn in_traced_span<T>(body: impl FnOnce() -> T) -> T {
        let parent = SpanContext::new(
            TraceId::from_hex("0af7651916cd43dd8448eb211c80319c").unwrap(),
            SpanId::from_hex("b7ad6b7169203331").unwrap(),
            TraceFlags::SAMPLED,
            true,
            TraceState::default(),
        );
        let subscriber = tracing_subscriber::registry().with(tracing_opentelemetry::layer());
        tracing::subscriber::with_default(subscriber, || {
            let span = tracing::info_span!("business");
            span.set_parent(Context::new().with_remote_span_context(parent)).unwrap();
            span.in_scope(body)
        })
    }

    #[test]
    fn an_event_made_in_a_span_carries_its_traceparent() {
        let event = in_traced_span(|| event().traced());
        let expected = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        assert_eq!(event.headers, [("traceparent".to_owned(), expected.to_owned())]);
    }

    #[test]
    fn an_existing_traceparent_is_not_overwritten() {
        let event = in_traced_span(|| event().header("traceparent", "mine").traced());
        assert_eq!(event.headers, [("traceparent".to_owned(), "mine".to_owned())]);
    }

    #[test]
    fn no_traceparent_is_added_outside_a_trace() {
        assert_eq!(event().traced().headers, []);
    }
}
