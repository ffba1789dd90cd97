"""Cancels or reschedules a waiting job on the caller's connection, as the outbox-schema crate does."""

import re
from datetime import datetime, timedelta
from uuid import NIL, UUID

from . import _validate as validate
from ._django_connections import require_no_other_atomic
from ._driver_adapters import is_postgresql_error
from ._drivers import is_django
from ._event import due_time
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._sources import run_on_store
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

_POSTGRESQL_CANCEL = "SELECT {schema}outbox_cancel_job(CAST(? AS text)::uuid)"
_POSTGRESQL_RESCHEDULE = """SELECT {schema}outbox_reschedule_job(
    available_at => to_timestamp(CAST(? AS text)::bigint / 1000.0),
    delay => CAST(? AS text)::bigint * interval '1 millisecond', id => CAST(? AS text)::uuid)"""
# The view has triggers, whose changes SQLite does not count.
_SQLITE_CANCEL = "DELETE FROM {target} WHERE id = ? RETURNING 1"
_SQLITE_RESCHEDULE = f"""UPDATE {{target}}
    SET available_at = coalesce(CAST(? AS INTEGER), {SQLITE_NOW} + CAST(? AS INTEGER))
    WHERE id = ? RETURNING 1"""

_SQLITE_VIEW = "outbox_waiting_jobs"
_UNDEFINED_FUNCTION, _UNDEFINED_TYPE = "42883", "42704"

# The ids of the jobs that `drain` is running. It does not claim them, so their rows still look like waiting.
drained_jobs: set[str] = set()

_ON_SOURCE_FIX = (
    "enqueue a new job if you need one, and let the handler compare its payload with the current row of "
    "your table, so that an outdated job does nothing"
)


def cancel_job(conn: object, job_id: str | UUID, *, schema: str | None = None) -> bool:
    """Cancels a waiting job in the transaction of `conn`, without committing.

    Returns `False` if the job is running, has finished or does not exist.
    On a source, such as MySQL, this raises `SourceError`.
    """
    return run_blocking(_cancel(BlockingSession(conn), job_id, schema))


async def cancel_job_async(conn: object, job_id: str | UUID, *, schema: str | None = None) -> bool:
    """Like `cancel_job`, for an async connection or session."""
    return await _cancel(AsyncSession(conn), job_id, schema)


def reschedule_job(
    conn: object,
    job_id: str | UUID,
    *,
    run_at: datetime | None = None,
    delay: float | timedelta | None = None,
    schema: str | None = None,
) -> bool:
    """Like `cancel_job`, but makes the job ready at `run_at` or after `delay`. A past time means now."""
    return run_blocking(_reschedule(BlockingSession(conn), job_id, run_at, delay, schema))


async def reschedule_job_async(
    conn: object,
    job_id: str | UUID,
    *,
    run_at: datetime | None = None,
    delay: float | timedelta | None = None,
    schema: str | None = None,
) -> bool:
    """Like `reschedule_job`, for an async connection or session."""
    return await _reschedule(AsyncSession(conn), job_id, run_at, delay, schema)


async def _cancel(db: Session, job_id: str | UUID, schema: str | None) -> bool:
    return await _change(db, "cancel the job", _POSTGRESQL_CANCEL, _SQLITE_CANCEL, [_id(job_id)], schema)


async def _reschedule(
    db: Session,
    job_id: str | UUID,
    run_at: datetime | None,
    delay: float | timedelta | None,
    schema: str | None,
) -> bool:
    if run_at is None and delay is None:
        raise TypeError("run_at: is missing; pass run_at or delay, or delay=0 to make the job ready now")
    run_at_ms, delay_ms = due_time(run_at, delay)
    values: Parameters = [run_at_ms, None if run_at_ms else delay_ms or "0", _id(job_id)]
    return await _change(db, "reschedule the job", _POSTGRESQL_RESCHEDULE, _SQLITE_RESCHEDULE, values, schema)


def _id(job_id: object) -> str:
    text = validate.job_id(job_id)
    return str(NIL) if text in drained_jobs else text


async def _change(
    db: Session, action: str, postgresql: str, sqlite: str, values: Parameters, schema: str | None
) -> bool:
    if is_django(db.conn):
        require_no_other_atomic(db.conn)
    statement = Statement(
        qualified(schema, _SQLITE_VIEW), (postgresql, values), (sqlite, values), schema=schema
    )
    try:
        rows = await run_on_store(db, db.query, statement, action, _ON_SOURCE_FIX)
    except Exception as error:
        if not _lacks_migration(error):
            raise
        raise RuntimeError(
            f"cannot {action}: the outbox's schema is missing or too old; "
            "run `outbox migrate up` or your application's migrations, and check the option `schema`"
        ) from error
    return bool(rows and rows[0][0])


def _lacks_migration(error: Exception) -> bool:
    """SQLite has no code for a missing table."""
    is_view_missing = re.search(f"no such table: .*{_SQLITE_VIEW}", str(error))
    return bool(is_view_missing) or is_postgresql_error(error, _UNDEFINED_FUNCTION, _UNDEFINED_TYPE)
