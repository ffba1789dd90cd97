"""The jobs of a store, for the test helpers. Triggers update the columns that depend on those set here."""

from ._job_info import StoredJob, read_job, read_jobs
from ._job_table import JobTable
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

COMPLETE = "status = 'PUBLISHED', receipt = ?"


class StoreTable(JobTable):
    async def _unfinished(self, condition: str, parameters: Parameters) -> list[StoredJob]:
        condition = f"settled_at IS NULL AND {condition}"
        return await read_jobs(self._db, self._schema, condition, condition, parameters)

    async def read(self, job: StoredJob) -> StoredJob | None:
        return await read_job(self._db, job.id, self._schema)

    async def complete(self, job: StoredJob, receipt: str | None) -> None:
        await self._update(job, COMPLETE, [receipt])

    async def fail(self, job: StoredJob, error: str, retry_count: int) -> None:
        await self._update(job, f"status = 'FAILED', retry_count = {retry_count}, last_error = ?", [error])

    async def postpone(self, job: StoredJob, milliseconds: int, error: str, retry_count: int) -> None:
        if await self._db.dialect() == "sqlite":
            time = f"{SQLITE_NOW} + {milliseconds}"
        else:
            time = f"clock_timestamp() + {milliseconds} * interval '1 millisecond'"
        await self._update(
            job, f"available_at = {time}, retry_count = {retry_count}, last_error = ?", [error]
        )

    async def copy_payload(self, original: StoredJob, job: StoredJob) -> None:
        columns, id_sql = "payload, content_type, headers", "?"
        if await self._db.dialect() == "postgresql":
            columns, id_sql = f"{columns}, payload_bytes", "CAST(? AS text)::uuid"
        copy = f"({columns}) = (SELECT {columns} FROM {{target}} WHERE id = {id_sql})"
        await self._update(job, copy, [original.id])

    async def reset(self) -> None:
        # A claim or a blocked key that an earlier test has left would hold up later jobs with the same key.
        for table in ("outbox_tasks", "outbox_claims", "outbox_blocked_keys"):
            await self._db.execute(
                Statement.portable(qualified(self._schema, table), "DELETE FROM {target}", [])
            )

    async def _update(self, job: StoredJob, assignments: str, parameters: Parameters) -> None:
        await self._db.execute(update_job(job.id, self._schema, assignments, parameters))


def update_job(
    job_id: str,
    schema: str | None,
    assignments: str,
    parameters: Parameters,
    autocommit_error: str | None = None,
) -> Statement:
    """Leaves a job alone that the handler has acked."""
    update = f"UPDATE {{target}} SET {assignments} WHERE settled_at IS NULL AND id = "
    # The test and the handler take turns, so waiting for the other's lock would never end.
    unlocked = "(SELECT id FROM {target} WHERE id = CAST(? AS text)::uuid FOR UPDATE SKIP LOCKED)"
    values = [*parameters, job_id]
    table = qualified(schema, "outbox_tasks")
    return Statement(
        table, (update + unlocked, values), (update + "?", values), autocommit_error=autocommit_error
    )
