"""Inspects and runs jobs in a test, without a relay.

Every function uses the test's own connection and never commits, so it sees uncommitted jobs, and a rollback
undoes its changes. Use these functions only on a test database that no worker is serving.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from contextlib import closing

from ._app import Outbox
from ._drain import Drain, job_table
from ._drivers import is_django
from ._handler import Handler, call, call_async
from ._job import Job
from ._job_info import JobInfo, job_info
from ._session import AsyncSession, BlockingSession, Session, run_blocking

__all__ = ["drain", "drain_async", "enqueued", "enqueued_async", "reset", "reset_async"]


def enqueued(conn: object, *, queue: str | None = None, schema: str | None = None) -> list[JobInfo]:
    """Returns the unfinished jobs and events, including delayed ones, in the order of their insertion."""
    return run_blocking(_enqueued(BlockingSession(conn), queue, schema))


async def enqueued_async(
    conn: object, *, queue: str | None = None, schema: str | None = None
) -> list[JobInfo]:
    """Like `enqueued`, for an async connection or session, or for Django's connection in an async test."""
    if is_django(conn):
        return await _sync_to_async(lambda: enqueued(conn, queue=queue, schema=schema))
    return await _enqueued(AsyncSession(conn), queue, schema)


def drain(
    app: Outbox,
    conn: object,
    *,
    queue: str | None = None,
    delayed: bool = False,
    raise_errors: bool = True,
    tenant: str | None = None,
) -> list[JobInfo]:
    """Runs the ready jobs of `app`, including those that they enqueue, and returns their new states.

    Each job runs at most once per call, in the order of insertion. With `delayed`, jobs also run if they are
    delayed, snoozed or waiting for a retry. A handler's exception is recorded, and then raised unless
    `raise_errors` is false. Ordering keys, priorities, limits and timeouts have no effect, so a dead letter
    does not block its key. Unique jobs are merged as by a relay, and only those that ran are returned.
    `tenant` becomes each job's `tenant`. On a source, the row of a finished job is deleted.
    """
    with closing(asyncio.new_event_loop()) as loop:

        def wait(awaitable: Awaitable[object]) -> object:
            async def run() -> object:
                return await awaitable

            if is_django(conn):
                # Django's async ORM then runs its queries on this thread, which has the test's connection.
                return sys.modules["asgiref.sync"].async_to_sync(run)()
            return loop.run_until_complete(run())

        async def run_job(handler: Handler, job: Job) -> object:
            return call(handler, job, app._middleware, wait)

        if _has_running_loop():
            raise RuntimeError("drain would block the running event loop; await drain_async")
        return run_blocking(
            Drain(app, BlockingSession(conn), run_job, raise_errors, tenant).run(queue, delayed)
        )


async def drain_async(
    app: Outbox,
    conn: object,
    *,
    queue: str | None = None,
    delayed: bool = False,
    raise_errors: bool = True,
    tenant: str | None = None,
) -> list[JobInfo]:
    """Like `drain`, for an async connection or session, or for Django's connection in an async test."""
    if is_django(conn):
        return await _sync_to_async(
            lambda: drain(app, conn, queue=queue, delayed=delayed, raise_errors=raise_errors, tenant=tenant)
        )
    loop = asyncio.get_running_loop()

    def wait(awaitable: Awaitable[object]) -> object:
        async def run() -> object:
            return await awaitable

        return asyncio.run_coroutine_threadsafe(run(), loop).result()

    async def run_job(handler: Handler, job: Job) -> object:
        if handler.is_async:
            return await call_async(handler, job, app._middleware)
        # As in a worker, a plain handler runs on a thread that has no event loop.
        return await asyncio.to_thread(call, handler, job, app._middleware, wait)

    return await Drain(app, AsyncSession(conn), run_job, raise_errors, tenant).run(queue, delayed)


def reset(conn: object, *, schema: str | None = None) -> None:
    """Deletes all jobs and events, for tests that commit. Policies and schedules remain."""
    run_blocking(_reset(BlockingSession(conn), schema))


async def reset_async(conn: object, *, schema: str | None = None) -> None:
    """Like `reset`, for an async connection or session, or for Django's connection in an async test."""
    if is_django(conn):
        return await _sync_to_async(lambda: reset(conn, schema=schema))
    return await _reset(AsyncSession(conn), schema)


async def _enqueued(db: Session, queue: str | None, schema: str | None) -> list[JobInfo]:
    table = await job_table(db, schema)
    return [job_info(job) for job in await table.unfinished(None if queue is None else [queue])]


async def _reset(db: Session, schema: str | None) -> None:
    await (await job_table(db, schema)).reset()


async def _sync_to_async[T](function: Callable[[], T]) -> T:
    result: T = await sys.modules["asgiref.sync"].sync_to_async(function)()
    return result


def _has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
