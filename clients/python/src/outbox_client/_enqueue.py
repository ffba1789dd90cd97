"""Enqueues events and jobs on the caller's connection."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import TypedDict, Unpack
from uuid import UUID

from ._drivers import execute, execute_async, fetch_async, query, query_async, write
from ._event import Insert, KeyedInsert, insert_event, insert_job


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
    An invalid argument raises `TypeError` or `ValueError`, and leaves the transaction usable.
    """
    _require_connection(conn)
    return run_insert(conn, insert_event(aggregate_type, aggregate_id, payload, **options))


async def enqueue_async(
    conn: object,
    aggregate_type: str,
    aggregate_id: str | int | UUID,
    payload: object = None,
    **options: Unpack[EventOptions],
) -> str | None:
    """Like `enqueue`, for an async connection or session."""
    _require_connection(conn)
    return await run_insert_async(conn, insert_event(aggregate_type, aggregate_id, payload, **options))


def enqueue_job(
    conn: object, queue: str, job_type: str, payload: object = None, **options: Unpack[JobOptions]
) -> str | None:
    """Like `enqueue`, for a job without an ordering key.

    The options are `headers`, `delay`, `run_at`, `priority`, `max_retries`, `idempotency_key`, `unique_key`
    and `schema`. When a job starts, it absorbs the waiting jobs with the same queue, type and `unique_key`.
    """
    _require_connection(conn)
    return run_insert(conn, insert_job(queue, job_type, payload, **options))


async def enqueue_job_async(
    conn: object, queue: str, job_type: str, payload: object = None, **options: Unpack[JobOptions]
) -> str | None:
    """Like `enqueue_job`, for an async connection or session."""
    _require_connection(conn)
    return await run_insert_async(conn, insert_job(queue, job_type, payload, **options))


def run_insert(conn: object, insert: Insert | KeyedInsert) -> str | None:
    """Returns the stored id, or `None` for a duplicate."""
    if isinstance(insert, Insert):
        return insert.id if execute(conn, insert.statement) else None
    with _explain_missing_function():
        changed, rows = write(conn, insert.statement)
    if changed > 0 and not rows:
        # A read before the transaction's first write could make that write fail with SQLITE_BUSY.
        rows = query(conn, insert.select_sqlite_id)
    return str(rows[0][0]) if rows else None


async def run_insert_async(conn: object, insert: Insert | KeyedInsert) -> str | None:
    if isinstance(insert, Insert):
        return insert.id if await execute_async(conn, insert.statement) else None
    with _explain_missing_function():
        changed, rows = await fetch_async(conn, insert.statement)
    if changed > 0 and not rows:
        rows = await query_async(conn, insert.select_sqlite_id)
    return str(rows[0][0]) if rows else None


@contextmanager
def _explain_missing_function() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        # Each library stores the SQLSTATE elsewhere, but only that error has this signature, in any language.
        if "outbox_id_for_key(text, text)" not in str(error):
            raise
        raise RuntimeError(
            "cannot enqueue with an idempotency key: the function outbox_id_for_key does not exist; "
            "run `outbox migrate up` or your application's migrations, and check the option `schema`"
        ) from error


def _require_connection(conn: object) -> None:
    """Without the connection, every argument moves, and the error would be about another one."""
    if isinstance(conn, str):
        raise TypeError("conn: cannot use builtins.str: pass your connection as the first argument")
