"""Passes the OpenTelemetry context from the code that enqueues a job to the job's handler."""

from collections.abc import Iterator
from contextlib import contextmanager

from . import _tracing as tracing
from ._job import Job, Snooze

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError as error:
    raise ImportError(
        "cannot enable tracing: the OpenTelemetry API is missing; run pip install opentelemetry-api"
    ) from error

__all__ = ["instrument"]

# The relay reads only W3C headers, and the global propagator would also store baggage with the job.
_propagator = TraceContextTextMapPropagator()
_tracer = trace.get_tracer("outbox-client")


def instrument() -> None:
    """Enables tracing for all producers and workers of this process. Further calls have no effect.

    Events and jobs get the active context, unless they have a `traceparent` header. Each handler runs in a
    consumer span of the global tracer provider, as a child of its job's context.
    """
    tracing.context_headers, tracing.job_span = _context_headers, _job_span


def _context_headers() -> dict[str, str]:
    headers: dict[str, str] = {}
    _propagator.inject(headers)
    return headers


@contextmanager
def _job_span(job: Job) -> Iterator[None]:
    headers = {name.lower(): value for name, value in job.headers.items()}
    # The empty context keeps a job without a valid header out of the worker's own trace.
    parent = _propagator.extract(headers, context.Context())
    attributes: dict[str, str | int] = {
        "messaging.system": "outbox",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": job.queue,
        "messaging.message.id": job.id,
        "outbox.event.type": job.event_type,
        "outbox.attempt": job.attempt,
    }
    span = _tracer.start_span(f"process {job.queue}", parent, trace.SpanKind.CONSUMER, attributes)
    token = context.attach(trace.set_span_in_context(span, parent))
    error_type, is_closed = None, False
    try:
        yield
    except Snooze:
        raise
    except BaseException as error:
        # The message and the traceback may contain the payload.
        error_type = f"{type(error).__module__}.{type(error).__qualname__}".removeprefix("builtins.")
        error_type = error_type.replace(f"{Snooze.__module__}.", "outbox_client.")
        is_closed = isinstance(error, GeneratorExit)
        raise
    finally:
        # Reading `job.cancelled` would change the job's outcome.
        if job._control.is_outcome_replaced or job._control.has_seen_cancellation:
            error_type = "cancelled"
        if error_type:
            span.set_attribute("error.type", error_type)
            span.set_status(trace.StatusCode.ERROR)
        span.end()
        # A coroutine is closed from outside its task, where the token is not valid.
        if not is_closed:
            context.detach(token)
