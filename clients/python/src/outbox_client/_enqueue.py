"""Enqueues events and jobs on the caller's connection."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import TypedDict, Unpack
from uuid import UUID

from ._event import insert_event, insert_job
from ._insert import insert_one
from ._session import AsyncSession, BlockingSession, run_blocking


class SharedOptions(TypedDict, total=False):
    headers: Mapping[str, str] | None
    delay: float | timedelta | None
    run_at: datetime | None
    priority: int
    max_retries: int | None


class CommonOptions(SharedOptions, total=False):
    idempotency_key: str | None


class JobOptions(CommonOptions, total=False):
    unique_key: str | int | UUID | None
    schema: str | None


class EventOptions(CommonOptions, total=False):
    schema: str | None
    event_type: str | None
    queue: str
    destination: str | None
    content_type: str | None


def enqueue(
    conn: object,
    aggregate_type: str,
    aggregate_id: str | int | UUID,
    payload: object = None,
    **options: Unpack[EventOptions],
) -> str | None:
    """Inserts an event in the transaction of `conn`, without committing.

    `payload` is a value for `json.dumps`, `bytes`, or `None` for no payload. The options are `event_type`,
    `queue`, `destination`, `content_type` and those of `enqueue_job` except `unique_key`.

    Returns the event's id, or `None` if an event with the same queue and `idempotency_key` exists.
    On a MySQL or PostgreSQL source, a duplicate returns the same id again, and the relay drops it.
    An invalid argument raises `TypeError` or `ValueError`, and leaves the transaction usable.
    """
    _require_connection(conn)
    return run_blocking(
        insert_one(BlockingSession(conn), insert_event(aggregate_type, aggregate_id, payload, **options))
    )


async def enqueue_async(
    conn: object,
    aggregate_type: str,
    aggregate_id: str | int | UUID,
    payload: object = None,
    **options: Unpack[EventOptions],
) -> str | None:
    """Like `enqueue`, for an async connection or session."""
    _require_connection(conn)
    return await insert_one(
        AsyncSession(conn), insert_event(aggregate_type, aggregate_id, payload, **options)
    )


def enqueue_job(
    conn: object, queue: str, job_type: str, payload: object = None, **options: Unpack[JobOptions]
) -> str | None:
    """Like `enqueue`, for a job without an ordering key.

    The options are `headers`, `delay`, `run_at`, `priority`, `max_retries`, `idempotency_key`, `unique_key`
    and `schema`. When a job starts, it absorbs the waiting jobs with the same queue, type and `unique_key`.
    """
    _require_connection(conn)
    return run_blocking(insert_one(BlockingSession(conn), insert_job(queue, job_type, payload, **options)))


async def enqueue_job_async(
    conn: object, queue: str, job_type: str, payload: object = None, **options: Unpack[JobOptions]
) -> str | None:
    """Like `enqueue_job`, for an async connection or session."""
    _require_connection(conn)
    return await insert_one(AsyncSession(conn), insert_job(queue, job_type, payload, **options))


def _require_connection(conn: object) -> None:
    """Without the connection, every argument moves, and the error would be about another one."""
    if isinstance(conn, str):
        raise TypeError("conn: cannot use builtins.str: pass your connection as the first argument")
