"""Builds the row of an event. The row and its limits match the outbox-schema crate."""

import hashlib
import json
import math
import sys
import time
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple
from uuid import UUID, uuid4

from . import _tracing as tracing
from . import _validate as validate

_MAX_AGGREGATE_ID_BYTES = 1024
_MAX_PAYLOAD_BYTES = 16 << 20
MAX_DELAY = 3650 * validate.DAY

# The aggregate type of jobs that have no ordering key.
KEYLESS_JOB_TYPE = "outbox-job"
# The aggregate type of unique jobs. Their aggregate id is the job's type, a slash and the unique key.
UNIQUE_JOB_TYPE = "outbox-unique"


class Event(NamedTuple):
    """A valid event. Its numbers are text, which every driver can send."""

    queue: str
    aggregate_type: str
    aggregate_id: str
    event_type: str | None
    content_type: str | None
    headers: str | None
    destination: str | None
    max_retries: str | None
    priority: str
    run_at_ms: str | None
    delay_ms: str | None
    payload: str | bytes | None


class Insert(NamedTuple):
    event: Event
    idempotency_key: str | None
    schema: str | None


def insert_job(
    queue: str, job_type: str, payload: object, *, unique_key: str | int | UUID | None = None, **options: Any
) -> Insert:
    """Like `insert_event`, for a job without an ordering key."""
    job_type = validate.text("job_type", job_type, 255)
    if unique_key is None:
        key_type, key_id = KEYLESS_JOB_TYPE, str(uuid4())
    else:
        key_type, key_id = UNIQUE_JOB_TYPE, _unique_id(job_type, unique_key)
        if options.get("idempotency_key") is not None:
            raise ValueError("unique_key: cannot be combined with idempotency_key; pass only one of them")
        if options.get("priority"):
            raise ValueError("unique_key: cannot be combined with a priority; pass priority=0")
    return insert_event(key_type, key_id, payload, queue=queue, event_type=job_type, **options)


def insert_event(
    aggregate_type: str,
    aggregate_id: str | int | UUID,
    payload: object,
    *,
    event_type: str | None = None,
    queue: str = "default",
    destination: str | None = None,
    content_type: str | None = None,
    headers: Mapping[str, str] | None = None,
    delay: float | timedelta | None = None,
    run_at: datetime | None = None,
    priority: int = 0,
    max_retries: int | None = None,
    idempotency_key: str | None = None,
    schema: str | None = None,
) -> Insert:
    queue = validate.text("queue", queue, 128)
    key = validate.optional_text("idempotency_key", idempotency_key, 1024)
    checked_headers = tracing.with_context({} if headers is None else validate.headers(headers))
    run_at_ms, delay_ms = due_time(run_at, delay)
    # The database finds the duplicates of a unique job only among the rows that have an available_at.
    no_delay = "0" if aggregate_type == UNIQUE_JOB_TYPE else None
    event = Event(
        queue,
        validate.text("aggregate_type", aggregate_type, 255),
        validate.identifier("aggregate_id", aggregate_id, _MAX_AGGREGATE_ID_BYTES),
        validate.optional_text("event_type", event_type, 255),
        validate.optional_text("content_type", content_type, 255),
        json.dumps(checked_headers, ensure_ascii=False, separators=(",", ":")) if checked_headers else None,
        validate.optional_text("destination", destination, 1024),
        None if max_retries is None else str(validate.integer("max_retries", max_retries, 0, 2**31 - 1)),
        str(validate.integer("priority", priority, -32768, 32767)),
        run_at_ms,
        delay_ms or no_delay,
        _encode_payload(payload),
    )
    return Insert(event, key, validate.optional_text("schema", schema, 63))


def due_time(run_at: datetime | None, delay: float | timedelta | None) -> tuple[str | None, str | None]:
    """Returns both in milliseconds. A value that is not positive becomes `None`."""
    if delay is not None and run_at is not None:
        raise ValueError("run_at: cannot be combined with delay; pass only one of them")
    return (
        None if run_at is None else _run_at_milliseconds(run_at),
        None if delay is None else _delay_milliseconds(delay),
    )


def key_hash(queue: str, key: str) -> tuple[str, int]:
    """Returns the start of the key's id, and the last 48 bits, to which a database adds its offset."""
    text = str(UUID(bytes=hashlib.sha256(f"{queue}\0{key}".encode()).digest()[:16], version=8))
    return text[:24], int(text[24:], 16)


def _unique_id(job_type: str, unique_key: object) -> str:
    unique_id = f"{job_type}/{validate.identifier('unique_key', unique_key, sys.maxsize)}"
    if (size := len(unique_id.encode())) > _MAX_AGGREGATE_ID_BYTES:
        raise ValueError(
            f"unique_key: {size - 1} bytes together with the job's type, at most "
            f"{_MAX_AGGREGATE_ID_BYTES - 1} are allowed; use a shorter key or a hash of it"
        )
    return unique_id


def _run_at_milliseconds(run_at: datetime) -> str | None:
    seconds = validate.timestamp("run_at", run_at)
    if seconds > time.time() + MAX_DELAY:
        raise ValueError(f"run_at: is {run_at.isoformat()}, must be at most 3650 days from now")
    return _positive_milliseconds(seconds)


def _delay_milliseconds(delay: float | timedelta) -> str | None:
    # A negative delay is usually the distance to a time that has just passed.
    return _positive_milliseconds(validate.seconds("delay", delay, -math.inf, MAX_DELAY))


def _positive_milliseconds(seconds: float) -> str | None:
    return str(math.ceil(seconds * 1000)) if seconds > 0 else None


def _encode_payload(payload: object) -> str | bytes | None:
    if payload is None:
        return None
    if isinstance(payload, bytes | bytearray | memoryview):
        data = bytes(payload)
        validate.limit("payload", len(data), _MAX_PAYLOAD_BYTES)
        return data
    try:
        text = json.dumps(payload, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    except (TypeError, ValueError) as error:
        kind = TypeError if isinstance(error, TypeError) else ValueError
        raise kind(f"payload: cannot be serialised to JSON: {error}; convert the value to a str") from None
    # UTF-8 cannot encode an unpaired surrogate, but its backslash escape is valid JSON.
    data = text.encode(errors="backslashreplace")
    validate.limit("payload", len(data), _MAX_PAYLOAD_BYTES)
    return data.decode()
