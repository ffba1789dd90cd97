"""Reads the state of jobs on the caller's connection."""

import json
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, NamedTuple
from uuid import UUID

from . import _validate as validate
from ._event import KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE
from ._receipt import NotStored, not_stored
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._sources import run_on_store
from ._statement import Parameters, Statement, qualified
from ._unset_header import application_headers

type State = Literal["waiting", "running", "retrying", "completed", "failed", "cancelled"]

# The relay stores these texts as the `last_error` of a job that has not failed.
SNOOZED = "snoozed by the worker"
_CLAIMED = "no answer yet"

# The receipt of a merged job is this text and the id of the job that runs in its place.
MERGED_INTO = "merged into "
_MERGE_RECEIPT = re.compile(MERGED_INTO + "([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})")

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_TIMES = ("available_at", "created_at", "updated_at", "settled_at")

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


class StoredJob(NamedTuple):
    """A row of a store. Its times are milliseconds since 1970, or `None` if they are infinite."""

    id: str
    queue: str
    event_type: str | None
    key_type: str
    key_id: str
    headers: str | None
    status: str
    is_dead_letter: bool
    retry_count: int
    max_retries: int | None
    priority: int
    last_error: str | None
    receipt: str | None
    payload: str | bytes | None
    payload_bytes: bytes | None
    available_at: int | None
    created_at: int
    updated_at: int
    settled_at: int | None


class _ResultField:
    """Raises when a result that was not stored is read, so that the job's other fields remain usable."""

    def __set__(self, job: object, value: object) -> None:
        vars(job)["result"] = value

    def __get__(self, job: object, _owner: object = None) -> object:
        value = self if job is None else vars(job)["result"]
        if isinstance(value, NotStored):
            raise value.error()
        return value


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
    # Reading this raises ValueError if the result was too large or not JSON.
    result: Any = field(default=_ResultField(), repr=False, compare=False)


def get_job(conn: object, job_id: str | UUID, *, schema: str | None = None) -> JobInfo | None:
    """Returns the job's state and result, or `None` if the job does not exist or is no longer retained.

    A merged unique job has the state and result of the job that runs in its place.
    On a source, such as MySQL, this raises `SourceError`.
    """
    return run_blocking(_get_job(BlockingSession(conn), job_id, schema))


async def get_job_async(conn: object, job_id: str | UUID, *, schema: str | None = None) -> JobInfo | None:
    """Like `get_job`, for an async connection or session."""
    return await _get_job(AsyncSession(conn), job_id, schema)


async def _get_job(db: Session, job_id: str | UUID, schema: str | None) -> JobInfo | None:
    job = run = await read_job(db, validate.job_id(job_id), schema)
    if job and (run_id := _merged_into(job)):
        # A job that has started is never merged, so one step is enough.
        run = await read_job(db, run_id, schema)
    return job_info(job, run) if job and run else None


def _merged_into(job: StoredJob) -> str | None:
    match = _MERGE_RECEIPT.fullmatch(job.receipt or "")
    return match[1] if match and (job.key_type, job.status) == (UNIQUE_JOB_TYPE, "PUBLISHED") else None


async def read_job(db: Session, job_id: str, schema: str | None) -> StoredJob | None:
    jobs = await read_jobs(db, schema, "id = CAST(? AS text)::uuid", "id = ?", [job_id])
    return jobs[0] if jobs else None


async def read_jobs(
    db: Session, schema: str | None, postgresql: str, sqlite: str, parameters: Parameters
) -> list[StoredJob]:
    """Returns the rows that meet a condition, which is given for each database."""
    select = Statement(
        qualified(schema, "outbox_tasks"),
        (f"SELECT {_POSTGRESQL_COLUMNS} FROM {{target}} WHERE {postgresql} ORDER BY seq", parameters),
        (f"SELECT {_SQLITE_COLUMNS} FROM {{target}} WHERE {sqlite} ORDER BY seq", parameters),
    )
    fix = "let the handler save its result in your own tables, or pass a connection to the store"
    return [StoredJob(*row) for row in await run_on_store(db, db.query, select, "read the job", fix)]


def job_info(job: StoredJob, run: StoredJob | None = None) -> JobInfo:
    """If the job was merged, `run` is the job that runs in its place."""
    run = run or job
    error = None if run.last_error in (SNOOZED, _CLAIMED) else run.last_error
    states: dict[str, State] = {
        "PENDING": "waiting" if error is None else "retrying",
        "PROCESSING": "running",
        "PUBLISHED": "completed",
        "FAILED": "failed" if run.is_dead_letter else "cancelled",
    }
    state = states[run.status]
    return JobInfo(
        id=job.id,
        queue=job.queue,
        event_type=job.event_type,
        state=state,
        attempts=run.retry_count + (state in ("running", "completed")),
        error=error,
        key=None if job.key_type == KEYLESS_JOB_TYPE else (job.key_type, job.key_id),
        priority=job.priority,
        max_retries=job.max_retries,
        run_at=_time(run.available_at) if run.status == "PENDING" and run.available_at else None,
        created_at=_time(job.created_at),
        finished_at=None if run.settled_at is None else _time(run.settled_at),
        payload=_payload(job.payload) if job.payload_bytes is None else bytes(job.payload_bytes),
        headers=application_headers(stored_headers(job)),
        result=_result(run.receipt) if state == "completed" and run.receipt is not None else None,
    )


def stored_headers(job: StoredJob) -> dict[str, str]:
    # A plain INSERT can store any JSON value.
    headers = json.loads(job.headers or "{}")
    return headers if isinstance(headers, dict) else {}


def _time(milliseconds: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=milliseconds)


def _payload(stored: str | bytes | None) -> object:
    # As in a worker, text that is not JSON becomes bytes.
    return _json_or(stored, stored.encode()) if isinstance(stored, str) else stored


def _result(receipt: str) -> object:
    return not_stored(receipt) or _json_or(receipt, receipt)


def _json_or(text: str, fallback: object) -> object:
    try:
        return json.loads(text)
    except RecursionError, ValueError:
        return fallback
