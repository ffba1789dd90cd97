"""Runs jobs on a test's connection. It takes the place of a relay, which cannot see uncommitted rows."""

from collections.abc import Awaitable, Callable

from . import _validate as validate
from ._app import Outbox
from ._event import KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE
from ._handler import Handler
from ._job import ACK_AUTOCOMMIT_ERROR, TENANT_HEADER, Job, Permanent, Snooze
from ._job_info import SNOOZED, JobInfo, StoredJob, job_info, stored_headers
from ._job_table import JobTable
from ._merge import merge_duplicates
from ._outcome import ACKED_IN_SQL, failure
from ._receipt import to_receipt
from ._session import Session
from ._source_table import SourceTable
from ._sources import is_source, schema_in_search_path
from ._statement import Statement
from ._store_table import COMPLETE, StoreTable, update_job
from ._waiting_job import drained_jobs

# The defaults of a queue's policy.
_MAX_RETRIES = 5
_RETRY_SECONDS = 10

_MAX_GENERATIONS = 1000


async def job_table(db: Session, schema: str | None) -> JobTable:
    if not await is_source(db, schema):
        return StoreTable(db, schema)
    if schema is None and await db.dialect() == "postgresql":
        # A job that selects its tenant changes the search path.
        schema = await schema_in_search_path(db)
    return SourceTable(db, schema)


class Drain:
    _table: JobTable

    def __init__(
        self,
        app: Outbox,
        db: Session,
        run_job: Callable[[Handler, Job], Awaitable[object]],
        raise_errors: bool,
        tenant: str | None,
    ) -> None:
        if not isinstance(app, Outbox):
            raise TypeError(f"app: must be an Outbox, not {type(app).__name__}")
        self._app, self._db, self._run_job, self._raise_errors = app, db, run_job, raise_errors
        app._import_jobs()
        self._schema = app._connection().schema
        self._tenant = validate.optional_text("tenant", tenant, 255) or app._default_tenant(db.conn)

    async def run(self, queue: str | None, delayed: bool) -> list[JobInfo]:
        queues = self._app._select_queues(queue)
        table = self._table = await job_table(self._db, self._schema)

        def is_ready(job: StoredJob, now: int) -> bool:
            is_due = job.status == "PENDING" and (job.available_at or 0) <= now
            return job.settled_at is None and (delayed or is_due)

        states: dict[str, JobInfo] = {}
        for _ in range(_MAX_GENERATIONS):
            unfinished, now = await table.unfinished(queues), await table.now()
            jobs = [job for job in unfinished if job.id not in states and is_ready(job, now)]
            if not jobs:
                return list(states.values())
            for listed in jobs:
                # An earlier job of this round may have cancelled, postponed or absorbed this one.
                if not (job := await table.read(listed)) or not is_ready(job, now):
                    continue
                if job.key_type == UNIQUE_JOB_TYPE:
                    await merge_duplicates(table, job)
                    job = await table.read(job) or job
                drained_jobs.add(job.id)
                try:
                    states[job.id] = await self._run_one(job)
                finally:
                    drained_jobs.discard(job.id)
        raise RuntimeError(
            f"cannot drain the jobs: after {_MAX_GENERATIONS} rounds, they still enqueue further jobs; "
            "end the chain, or give the next job a delay and drain without delayed=True"
        )

    async def _run_one(self, stored: StoredJob) -> JobInfo:
        job = self._job(job_info(stored), stored_headers(stored))
        try:
            handler = self._handler(job)
            result = await self._run_job(handler, job)
            # The handler may have caught its ack's error, or rolled the ack back.
            has_failed_ack = job._control.ack_attempted and not job._control.acked
            if has_failed_ack or (job.has_acked_row and (await self._read(stored)).state != "completed"):
                raise RuntimeError(ACKED_IN_SQL.fields["error"])
        except Snooze as snooze:
            await self._table.postpone(stored, round(snooze.seconds * 1000), SNOOZED, job.attempt - 1)
        except Exception as error:
            try:
                await self._fail(stored, job, error)
            except Exception:
                # The handler's own SQL error has aborted the test's transaction.
                raise error from error.__cause__
            if self._raise_errors:
                raise
        else:
            receipt = None if job._control.ack_attempted else to_receipt(result, handler.encode_result)
            await self._table.complete(stored, receipt)
        return await self._read(stored)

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
            headers=headers | ({TENANT_HEADER: self._tenant} if self._tenant else {}),
            attempt=info.attempts + 1,
            max_attempts=1 + (max_retries if info.max_retries is None else info.max_retries),
            created_at=info.created_at,
        )
        assert isinstance(job, _DrainedJob)
        job._control.schema, job._control.is_test = self._schema, False
        return job

    def _handler(self, job: Job) -> Handler:
        app = self._app
        handler = app._handlers[job.queue].get(job.event_type) or app._fallback(job.queue, job.event_type)
        if handler is None:
            raise LookupError(
                f"no handler for job type {job.event_type!r}; import the module that defines it"
            )
        return handler

    async def _fail(self, stored: StoredJob, job: Job, error: Exception) -> None:
        text = str(failure(error).fields["error"]).partition("\f")[0].replace("\0", "")
        if isinstance(error, Permanent) or job.attempt >= job.max_attempts:
            await self._table.fail(stored, text, job.attempt)
        else:
            await self._table.postpone(stored, _RETRY_SECONDS * 1000, text, job.attempt)

    async def _read(self, job: StoredJob) -> JobInfo:
        return job_info(await self._table.read(job) or job)


class _DrainedJob(Job):
    """Its ack completes the row in the handler's transaction, so that a rollback undoes the ack too."""

    # This stays false if the handler has a connection of its own, which cannot see the test's rows.
    has_acked_row = False

    def _ack_statement(self, receipt: str | None, schema: str | None) -> Statement:
        return update_job(self.id, schema, COMPLETE, [receipt], ACK_AUTOCOMMIT_ERROR)

    def _on_ack(self, changed_rows: int) -> None:
        self.has_acked_row = changed_rows > 0
