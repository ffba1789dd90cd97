"""Runs jobs on a test's connection. It takes the place of a relay, which cannot see uncommitted rows."""

from collections.abc import Awaitable, Callable, Sequence

from . import _validate as validate
from ._app import Outbox
from ._driver_adapters import Row
from ._drivers import execute, execute_async
from ._event import KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE
from ._handler import Handler
from ._job import ACK_AUTOCOMMIT_ERROR, Job, Permanent, Snooze
from ._job_info import SNOOZED, JobInfo, job_info, select_job, select_jobs, stored_headers
from ._merge import merge_duplicates
from ._outcome import ACKED_IN_SQL, failure
from ._receipt import to_receipt
from ._session import Session
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

# The defaults of a queue's policy.
_MAX_RETRIES = 5
_RETRY_SECONDS = 10

_MAX_GENERATIONS = 1000

_COMPLETE = "status = 'PUBLISHED', receipt = ?"


class Drain:
    def __init__(
        self,
        app: Outbox,
        db: Session,
        run_job: Callable[[Handler, Job], Awaitable[object]],
        raise_errors: bool,
    ) -> None:
        if not isinstance(app, Outbox):
            raise TypeError(f"app: must be an Outbox, not {type(app).__name__}")
        self._app, self._db, self._run_job, self._raise_errors = app, db, run_job, raise_errors
        app._import_jobs()
        self._schema = app._connection().schema

    async def run(self, queue: str | None, delayed: bool) -> list[JobInfo]:
        select = select_unfinished(self._schema, self._app._select_queues(queue), delayed=delayed)
        states: dict[str, JobInfo] = {}
        for _ in range(_MAX_GENERATIONS):
            jobs = [(job_info(row), row) for row in await self._db.query(select)]
            jobs = [(job, row) for job, row in jobs if job.id not in states]
            if not jobs:
                return list(states.values())
            for job, row in jobs:
                if not job.key or job.key[0] != UNIQUE_JOB_TYPE:
                    states[job.id] = await self._run_one(row)
                    continue
                await merge_duplicates(self._db, job.id, self._schema)
                # The job may have a newer payload, or an earlier job of this round may have absorbed it.
                for merged in await self._db.query(select_job(job.id, self._schema)):
                    if not job_info(merged).finished_at:
                        states[job.id] = await self._run_one(merged)
        raise RuntimeError(
            f"cannot drain the jobs: after {_MAX_GENERATIONS} rounds, they still enqueue further jobs; "
            "end the chain, or give the next job a delay and drain without delayed=True"
        )

    async def _run_one(self, row: Row) -> JobInfo:
        info = job_info(row)
        job = self._job(info, stored_headers(row))
        try:
            handler = self._handler(job)
            result = await self._run_job(handler, job)
            if job.has_acked_row and (await self._read(info)).state != "completed":
                raise RuntimeError(ACKED_IN_SQL.fields["error"])
        except Snooze as snooze:
            await self._postpone(job, snooze.seconds, SNOOZED, job.attempt - 1)
        except Exception as error:
            try:
                await self._fail(job, error)
            except Exception:
                # The handler's own SQL error has aborted the test's transaction.
                raise error from error.__cause__
            if self._raise_errors:
                raise
        else:
            receipt = None if job._control.ack_attempted else to_receipt(result, handler.encode_result)
            await self._update(job, _COMPLETE, [receipt])
        return await self._read(info)

    def _job(self, info: JobInfo, headers: dict[str, str]) -> _DrainedJob:
        limit = self._app._policies.get(info.queue, {}).get("max_retries", _MAX_RETRIES)
        max_retries = validate.integer("max_retries", limit, 0, 2**32)
        key_type, key_id = info.key or (KEYLESS_JOB_TYPE, info.id)
        job = _DrainedJob.for_test(
            info.payload,
            id=info.id,
            queue=info.queue,
            event_type=info.event_type or "",
            aggregate_type=key_type,
            aggregate_id=key_id,
            headers=headers,
            attempt=info.attempts + 1,
            max_attempts=1 + (max_retries if info.max_retries is None else info.max_retries),
            created_at=info.created_at,
        )
        assert isinstance(job, _DrainedJob)
        job._control.schema = self._schema
        return job

    def _handler(self, job: Job) -> Handler:
        app = self._app
        handler = app._handlers[job.queue].get(job.event_type) or app._fallback(job.queue, job.event_type)
        if handler is None:
            raise LookupError(
                f"no handler for job type {job.event_type!r}; import the module that defines it"
            )
        return handler

    async def _fail(self, job: Job, error: Exception) -> None:
        text = str(failure(error).fields["error"]).partition("\f")[0].replace("\0", "")
        if isinstance(error, Permanent) or job.attempt >= job.max_attempts:
            await self._update(job, f"status = 'FAILED', retry_count = {job.attempt}, last_error = ?", [text])
        else:
            await self._postpone(job, _RETRY_SECONDS, text, job.attempt)

    async def _postpone(self, job: Job, seconds: float, error: str, retry_count: int) -> None:
        if await self._db.dialect() == "sqlite":
            time = f"{SQLITE_NOW} + {round(seconds * 1000)}"
        else:
            time = f"clock_timestamp() + {round(seconds * 1000)} * interval '1 millisecond'"
        await self._update(
            job, f"available_at = {time}, retry_count = {retry_count}, last_error = ?", [error]
        )

    async def _update(self, job: Job, assignments: str, parameters: Parameters) -> None:
        await self._db.execute(_update_job(job.id, self._schema, assignments, parameters))

    async def _read(self, info: JobInfo) -> JobInfo:
        rows = await self._db.query(select_job(info.id, self._schema))
        return job_info(rows[0]) if rows else info


class _DrainedJob(Job):
    """Its ack completes the row in the handler's transaction, so that a rollback undoes the ack too."""

    # This stays false if the handler has a connection of its own, which cannot see the test's rows.
    has_acked_row = False

    def ack(self, conn: object, *, result: object = None, schema: str | None = None) -> None:
        with self._acking():
            self.has_acked_row = execute(conn, self._ack_statement(result, schema)) > 0

    async def ack_async(self, conn: object, *, result: object = None, schema: str | None = None) -> None:
        with self._acking():
            self.has_acked_row = await execute_async(conn, self._ack_statement(result, schema)) > 0

    def _ack_statement(self, result: object, schema: str | None) -> Statement:
        schema = self._control.schema if schema is None else schema
        receipt = to_receipt(result, self._control.encode_result)
        return _update_job(self.id, schema, _COMPLETE, [receipt], ACK_AUTOCOMMIT_ERROR)


def select_unfinished(schema: str | None, queues: Sequence[str] | None, *, delayed: bool) -> Statement:
    names: Parameters = [validate.text("queue", queue, 128) for queue in queues or ()]
    postgresql = sqlite = "settled_at IS NULL" + (
        f" AND queue IN ({', '.join('?' * len(names))})" * bool(names)
    )
    if not delayed:
        # An infinite time marks a job that waits for its turn among the jobs with the same key.
        ready = " AND status = 'PENDING' AND coalesce(nullif(available_at, {infinity}) <= {now}, true)"
        postgresql += ready.format(infinity="'infinity'", now="clock_timestamp()")
        sqlite += ready.format(infinity=2**63 - 1, now=SQLITE_NOW)
    return select_jobs(schema, postgresql, sqlite, names)


def _update_job(
    job_id: str,
    schema: str | None,
    assignments: str,
    parameters: Parameters,
    autocommit_error: str | None = None,
) -> Statement:
    """Leaves a job alone that the handler has acked. Triggers update the dependent columns."""
    update = f"UPDATE {{target}} SET {assignments} WHERE settled_at IS NULL AND id = "
    # The test and the handler take turns, so waiting for the other's lock would never end.
    unlocked = "(SELECT id FROM {target} WHERE id = CAST(? AS text)::uuid FOR UPDATE SKIP LOCKED)"
    values = [*parameters, job_id]
    table = qualified(schema, "outbox_tasks")
    return Statement(table, (update + unlocked, values), (update + "?", values), autocommit_error)
