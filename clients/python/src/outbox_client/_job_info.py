"""Reads the state of jobs on the caller's connection."""

import json
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any, Literal
from uuid import UUID

from ._driver_adapters import Row
from ._drivers import query, query_async
from ._event import KEYLESS_JOB_TYPE
from ._statement import Parameters, Statement, qualified
from ._unset_header import application_headers

State = Literal["waiting", "running", "retrying", "completed", "failed", "cancelled"]

# The relay stores these texts as the `last_error` of a job that has not failed.
SNOOZED = "snoozed by the worker"
_CLAIMED = "no answer yet"

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_TIMES = ("available_at", "created_at", "settled_at")

# Drivers can be set up to convert JSON, UUIDs and times, so the query returns only text, integers and bytes.
_COLUMNS = """CAST(id AS text), queue, event_type, aggregate_type, aggregate_id, CAST(headers AS text),
    CAST(status AS text), failed_at IS NOT NULL, retry_count, max_retries, priority, last_error, receipt"""
_POSTGRESQL_COLUMNS = f"{_COLUMNS}, CAST(payload AS text), payload_bytes, " + ", ".join(
    f"CASE WHEN isfinite({name}) THEN CAST(extract(epoch FROM {name}) * 1000 AS bigint) END"
    for name in _TIMES
)
_SQLITE_COLUMNS = f"{_COLUMNS}, payload, NULL, " + ", ".join(
    f"nullif({name}, 9223372036854775807)" for name in _TIMES
)


@dataclass(frozen=True, kw_only=True)
class JobInfo:
    """The stored state of a job. Only the client creates these objects, and it may gain fields."""

    id: str
    queue: str
    event_type: str | None
    state: State
    # The attempts that have begun. Snoozed and interrupted runs do not count.
    attempts: int
    # The error of the latest failed attempt.
    error: str | None
    key: tuple[str, str] | None
    priority: int
    max_retries: int | None
    # When a delayed, snoozed or retrying job becomes ready.
    run_at: datetime | None
    created_at: datetime
    finished_at: datetime | None
    # These may contain secrets, which must stay out of logs.
    payload: Any = field(repr=False)
    headers: dict[str, str] = field(repr=False)
    result: Any = field(repr=False)


def get_job(conn: object, job_id: str | UUID, *, schema: str | None = None) -> JobInfo | None:
    """Returns the job's state and result, or `None` if the job does not exist or is no longer retained."""
    return next(map(job_info, query(conn, select_job(job_id, schema))), None)


async def get_job_async(conn: object, job_id: str | UUID, *, schema: str | None = None) -> JobInfo | None:
    """Like `get_job`, for an async connection or session."""
    return next(map(job_info, await query_async(conn, select_job(job_id, schema))), None)


def select_job(job_id: str | UUID, schema: str | None) -> Statement:
    if not isinstance(job_id, str | UUID):
        raise TypeError(f"job_id: must be a str or a UUID, not {type(job_id).__name__}")
    try:
        text = str(UUID(str(job_id)))
    except ValueError:
        raise ValueError("job_id: is not a UUID; pass the id that enqueue returned") from None
    return select_jobs(schema, "id = CAST(? AS text)::uuid", "id = ?", [text])


def select_jobs(schema: str | None, postgresql: str, sqlite: str, parameters: Parameters) -> Statement:
    """Selects the rows for `job_info` that meet a condition, which is given for each database."""
    return Statement(
        qualified(schema, "outbox_tasks"),
        (f"SELECT {_POSTGRESQL_COLUMNS} FROM {{target}} WHERE {postgresql} ORDER BY seq", parameters),
        (f"SELECT {_SQLITE_COLUMNS} FROM {{target}} WHERE {sqlite} ORDER BY seq", parameters),
    )


def job_info(row: Row) -> JobInfo:
    job_id, queue, event_type, key_type, key_id = row[:5]
    status, is_dead_letter, retry_count, max_retries, priority, last_error, receipt = row[6:13]
    payload, payload_bytes, available_at, created_at, settled_at = row[13:]
    error = None if last_error in (SNOOZED, _CLAIMED) else last_error
    states: dict[str, State] = {
        "PENDING": "waiting" if error is None else "retrying",
        "PROCESSING": "running",
        "PUBLISHED": "completed",
        "FAILED": "failed" if is_dead_letter else "cancelled",
    }
    state = states[status]
    return JobInfo(
        id=job_id,
        queue=queue,
        event_type=event_type,
        state=state,
        attempts=retry_count + (state in ("running", "completed")),
        error=error,
        key=None if key_type == KEYLESS_JOB_TYPE else (key_type, key_id),
        priority=priority,
        max_retries=max_retries,
        run_at=_time(available_at) if status == "PENDING" and available_at else None,
        created_at=_time(created_at),
        finished_at=None if settled_at is None else _time(settled_at),
        payload=_payload(payload) if payload_bytes is None else bytes(payload_bytes),
        headers=application_headers(stored_headers(row)),
        result=_json_or(receipt, receipt) if state == "completed" and receipt is not None else None,
    )


def stored_headers(row: Row) -> dict[str, str]:
    # A plain INSERT can store any JSON value.
    headers = json.loads(row[5] or "{}")
    return headers if isinstance(headers, dict) else {}


def _time(milliseconds: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=milliseconds)


def _payload(stored: str | bytes | None) -> object:
    # As in a worker, text that is not JSON becomes bytes.
    return _json_or(stored, stored.encode()) if isinstance(stored, str) else stored


def _json_or(text: str, fallback: object) -> object:
    try:
        return json.loads(text)
    except (RecursionError, ValueError):
        return fallback
