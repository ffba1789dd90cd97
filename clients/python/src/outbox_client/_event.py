"""Builds the statement that inserts an event. The row and its limits match the outbox-schema crate."""

import hashlib
import json
import math
import os
import time
from collections.abc import Mapping
from datetime import timedelta
from uuid import UUID

from . import _validate as validate
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

_MAX_PAYLOAD_BYTES = 16 << 20

_INSERT = """INSERT INTO {target} (id, queue, aggregate_type, aggregate_id, event_type, content_type, headers,
    destination, max_retries, priority, available_at, payload"""

# The casts let every driver send the values as text. A conflict target would need the SELECT privilege.
_POSTGRESQL = f"""{_INSERT}, payload_bytes)
VALUES (CAST(? AS text)::uuid, ?, ?, ?, ?, ?, CAST(? AS text)::json, ?, CAST(? AS text)::int,
    CAST(? AS text)::smallint, clock_timestamp() + CAST(? AS text)::bigint * interval '1 millisecond',
    CAST(? AS text)::json, ?)
ON CONFLICT DO NOTHING"""

_SQLITE = f"""{_INSERT})
VALUES (?, ?, ?, ?, ?, ?, ?, ?, CAST(? AS INTEGER), CAST(? AS INTEGER), {SQLITE_NOW} + CAST(? AS INTEGER), ?)
ON CONFLICT (id) DO NOTHING"""


def insert_event(
    aggregate_type: str,
    aggregate_id: str,
    payload: object,
    *,
    event_type: str | None = None,
    queue: str = "default",
    destination: str | None = None,
    content_type: str | None = None,
    headers: Mapping[str, str] | None = None,
    delay: float | timedelta | None = None,
    priority: int = 0,
    max_retries: int | None = None,
    idempotency_key: str | None = None,
    schema: str | None = None,
) -> tuple[str, Statement]:
    """Returns the event's id and the statement."""
    queue = validate.text("queue", queue, 128)
    key = validate.optional_text("idempotency_key", idempotency_key, 1024)
    event_id = _random_id() if key is None else _idempotent_id(queue, key)
    checked_headers = {} if headers is None else validate.headers(headers)
    delay_seconds = 0 if delay is None else validate.seconds("delay", delay, 0, 3650 * validate.DAY)
    values: Parameters = [
        event_id,
        queue,
        validate.text("aggregate_type", aggregate_type, 255),
        validate.text("aggregate_id", aggregate_id, 1024),
        validate.optional_text("event_type", event_type, 255),
        validate.optional_text("content_type", content_type, 255),
        json.dumps(checked_headers, ensure_ascii=False, separators=(",", ":")) if checked_headers else None,
        validate.optional_text("destination", destination, 1024),
        None if max_retries is None else str(validate.integer("max_retries", max_retries, 0, 2**31 - 1)),
        str(validate.integer("priority", priority, -32768, 32767)),
        str(math.ceil(delay_seconds * 1000)) if delay_seconds else None,
    ]
    stored = _encode_payload(payload)
    columns: Parameters = [None, stored] if isinstance(stored, bytes) else [stored, None]
    table = qualified(schema, "outbox_tasks")
    return event_id, Statement(table, (_POSTGRESQL, values + columns), (_SQLITE, [*values, stored]))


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


def _random_id() -> str:
    return _uuid((time.time_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(10), version=7)


def _idempotent_id(queue: str, key: str) -> str:
    return _uuid(hashlib.sha256(f"{queue}\0{key}".encode()).digest(), version=8)


def _uuid(source: bytes, version: int) -> str:
    data = bytearray(source[:16])
    data[6] = data[6] & 0x0F | version << 4
    data[8] = data[8] & 0x3F | 0x80
    return str(UUID(bytes=bytes(data)))
