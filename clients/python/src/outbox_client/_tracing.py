"""The hooks that `opentelemetry.instrument` sets. Until then, nothing imports OpenTelemetry."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress

from . import _validate as validate
from ._job import Job

# Returns the headers of the active trace context.
context_headers: Callable[[], dict[str, str]] = dict
job_span: Callable[[Job], AbstractContextManager[object]] = nullcontext


def with_context(headers: dict[str, str]) -> dict[str, str]:
    """Adds as much of the active context as the limits allow, so that tracing never fails an enqueue."""
    context = context_headers()
    if not context or "traceparent" in (given := {name.lower() for name in headers}):
        return headers
    for name in ("traceparent", "tracestate"):
        if name in context and name not in given:
            with suppress(ValueError):
                headers = validate.headers({**headers, name: context[name]})
    return headers
