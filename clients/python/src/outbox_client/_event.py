"""Builds the statement that inserts an event. The row and its limits match the outbox-schema crate."""

import hashlib
import itertools
import json
import math
import re
import sys
import time
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple
from uuid import UUID, uuid4, uuid7

from . import _tracing as tracing
from . import _validate as validate
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

_MAX_AGGREGATE_ID_BYTES = 1024
_MAX_PAYLOAD_BYTES = 16 << 20
_MAX_DELAY = 3650 * validate.DAY

# The aggregate type of jobs that have no ordering key.
KEYLESS_JOB_TYPE = "outbox-job"
# The aggregate type of unique jobs. Their aggregate id is the job's type, a slash and the unique key.
UNIQUE_JOB_TYPE = "outbox-unique"

_INSERT = """INSERT INTO {target} (id, queue, aggregate_type, aggregate_id, event_type, content_type, headers,
    destination, max_retries, priority, available_at, payload"""

# The values that follow the id. The casts let every driver send them as text.
_POSTGRESQL_VALUES = """?, ?, ?, ?, ?, CAST(? AS text)::json, ?, CAST(? AS text)::int,
    CAST(? AS text)::smallint,
    coalesce(to_timestamp(CAST(? AS text)::bigint / 1000.0),
        clock_timestamp() + CAST(? AS text)::bigint * interval '1 millisecond'),
    CAST(? AS text)::json"""

_SQLITE_VALUES = f"""?, ?, ?, ?, ?, ?, ?, CAST(? AS INTEGER), CAST(? AS INTEGER),
    coalesce(CAST(? AS INTEGER), {SQLITE_NOW} + CAST(? AS INTEGER)), ?"""

_POSTGRESQL_ID = "CAST(? AS text)::uuid"
_POSTGRESQL_KEY_ID = "{schema}outbox_id_for_key(CAST(? AS text), CAST(? AS text))"
# Adds the database's offset to the last 48 bits of the key's hash.
_SQLITE_KEY_ID = """? || printf('%012x', (CAST(? AS INTEGER)
    + coalesce((SELECT seq FROM {database}sqlite_sequence WHERE name = 'outbox_identity'), 0))
    & 281474976710655)"""


class Insert(NamedTuple):
    """The insert of an event whose id the client has chosen."""

    id: str
    statement: Statement


class KeyedInsert(NamedTuple):
    """The insert of an event with an idempotency key, whose id depends on the database."""

    # On PostgreSQL, it returns the id if it has inserted the row.
    statement: Statement
    # SQLite before 3.35 has no RETURNING.
    select_sqlite_id: Statement


def insert_all(inserts: list[Statement], schema: str | None) -> Statement:
    """Combines the inserts of JSON payloads. The rows are one parameter, so their number has no limit."""

    def from_row(values: str, item: str) -> str:
        indexes = itertools.count()
        return re.sub(r"\?", lambda _: item % next(indexes), values)

    postgresql = f"""{_INSERT}) SELECT {from_row(f"{_POSTGRESQL_ID}, {_POSTGRESQL_VALUES}", "value ->> %d")}
        FROM json_array_elements(CAST(? AS text)::json) WITH ORDINALITY ORDER BY ordinality"""
    sqlite = f"""{_INSERT}) SELECT {from_row(f"?, {_SQLITE_VALUES}", "json_extract(value, '$[%d]')")}
        FROM json_each(?) ORDER BY key"""
    rows: Parameters = [json.dumps([insert.sqlite[1] for insert in inserts], ensure_ascii=False)]
    return Statement(qualified(schema, "outbox_tasks"), (postgresql, rows), (sqlite, rows))


def insert_job(
    queue: str, job_type: str, payload: object, *, unique_key: str | int | UUID | None = None, **options: Any
) -> Insert | KeyedInsert:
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
) -> Insert | KeyedInsert:
    queue = validate.text("queue", queue, 128)
    key = validate.optional_text("idempotency_key", idempotency_key, 1024)
    checked_headers = tracing.with_context({} if headers is None else validate.headers(headers))
    if delay is not None and run_at is not None:
        raise ValueError("run_at: cannot be combined with delay; pass only one of them")
    # The database finds the duplicates of a unique job only among the rows that have an available_at.
    no_delay = "0" if aggregate_type == UNIQUE_JOB_TYPE else None
    values: Parameters = [
        queue,
        validate.text("aggregate_type", aggregate_type, 255),
        validate.identifier("aggregate_id", aggregate_id, _MAX_AGGREGATE_ID_BYTES),
        validate.optional_text("event_type", event_type, 255),
        validate.optional_text("content_type", content_type, 255),
        json.dumps(checked_headers, ensure_ascii=False, separators=(",", ":")) if checked_headers else None,
        validate.optional_text("destination", destination, 1024),
        None if max_retries is None else str(validate.integer("max_retries", max_retries, 0, 2**31 - 1)),
        str(validate.integer("priority", priority, -32768, 32767)),
        None if run_at is None else _run_at_milliseconds(run_at),
        (None if delay is None else _delay_milliseconds(delay)) or no_delay,
    ]
    stored = _encode_payload(payload)
    columns: Parameters = [None, stored] if isinstance(stored, bytes) else [stored, None]
    table = qualified(schema, "outbox_tasks")
    if key is None:
        event_id = str(uuid7())
        postgresql = _postgresql_insert(_POSTGRESQL_ID), [event_id, *values, *columns]
        sqlite = _sqlite_insert("?"), [event_id, *values, stored]
        return Insert(event_id, Statement(table, postgresql, sqlite))
    # Returning the column `id` would need the SELECT privilege.
    returning = f"{_postgresql_insert(_POSTGRESQL_KEY_ID)} RETURNING {_POSTGRESQL_KEY_ID}::text"
    postgresql = returning, [queue, key, *values, *columns, queue, key]
    hash_parts = _hash_parts(queue, key)
    sqlite = _sqlite_insert(_SQLITE_KEY_ID), [*hash_parts, *values, stored]
    select_id = Statement("", ("", []), (f"SELECT {_SQLITE_KEY_ID}", hash_parts), schema=schema)
    return KeyedInsert(Statement(table, postgresql, sqlite, schema=schema), select_id)


def _postgresql_insert(id_sql: str) -> str:
    # A conflict target would need the SELECT privilege.
    return f"{_INSERT}, payload_bytes) VALUES ({id_sql}, {_POSTGRESQL_VALUES}, ?) ON CONFLICT DO NOTHING"


def _sqlite_insert(id_sql: str) -> str:
    return f"{_INSERT}) VALUES ({id_sql}, {_SQLITE_VALUES}) ON CONFLICT (id) DO NOTHING"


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
    if seconds > time.time() + _MAX_DELAY:
        raise ValueError(f"run_at: is {run_at.isoformat()}, must be at most 3650 days from now")
    return _positive_milliseconds(seconds)


def _delay_milliseconds(delay: float | timedelta) -> str | None:
    # A negative delay is usually the distance to a time that has just passed.
    return _positive_milliseconds(validate.seconds("delay", delay, -math.inf, _MAX_DELAY))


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


def _hash_parts(queue: str, key: str) -> Parameters:
    """Returns the parameters of `_SQLITE_KEY_ID`."""
    key_hash = str(UUID(bytes=hashlib.sha256(f"{queue}\0{key}".encode()).digest()[:16], version=8))
    return [key_hash[:24], str(int(key_hash[24:], 16))]
