"""Merges unique jobs for `drain`, by the rules of a claim."""

from ._job_info import MERGED_INTO
from ._session import Session
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

# Returns the waiting rows of the job's key, and whether each is part of the job's run. Only jobs that have
# never started are merged, and those have no `last_error`. An infinite time marks a wait for the key. The
# job's own delay starts at `updated_at`, which leaves out the time before a move or a replay.
_SELECT = """SELECT CAST(other.id AS text), other.id = job.id OR other.last_error IS NULL AND coalesce(
        nullif(other.available_at, {infinity}) <= {now}
        OR nullif(other.available_at, {infinity}) - other.created_at - {second}
            <= {greatest}(coalesce(nullif(job.available_at, {infinity}), job.updated_at), job.updated_at)
                - job.updated_at,
        true)
    FROM {{target}} AS job JOIN {{target}} AS other USING (queue, aggregate_type, aggregate_id, event_type)
    WHERE job.id = {id} AND job.status = 'PENDING' AND job.last_error IS NULL AND other.status = 'PENDING'
    ORDER BY other.seq"""
_COPY_PAYLOAD = """UPDATE {{target}} SET ({payload}) = (SELECT {payload} FROM {{target}} WHERE id = {id})
    WHERE id = {id}"""
_COMPLETE = "UPDATE {{target}} SET status = 'PUBLISHED', receipt = ? WHERE id = {id}"

_POSTGRESQL = {
    "id": "CAST(? AS text)::uuid",
    "greatest": "greatest",
    "infinity": "'infinity'",
    "now": "clock_timestamp()",
    "second": "interval '1 second'",
    "payload": "payload, payload_bytes, content_type, headers",
}
_SQLITE = {
    "id": "?",
    "greatest": "max",
    "infinity": str(2**63 - 1),
    "now": SQLITE_NOW,
    "second": "1000",
    "payload": "payload, content_type, headers",
}


async def merge_duplicates(db: Session, job_id: str, schema: str | None) -> None:
    """Completes the duplicates that the job absorbs, and gives it the newest of their payloads."""

    def statement(sql: str, parameters: Parameters) -> Statement:
        postgresql, sqlite = ((sql.format(**terms), parameters) for terms in (_POSTGRESQL, _SQLITE))
        return Statement(qualified(schema, "outbox_tasks"), postgresql, sqlite)

    newest_id = None
    for row_id, is_part_of_run in reversed(await db.query(statement(_SELECT, [job_id]))):
        if is_part_of_run and row_id != job_id:
            await db.execute(statement(_COMPLETE, [MERGED_INTO + job_id, row_id]))
        elif newest_id:
            # An earlier row that keeps waiting takes the payload too, or it would undo this run.
            await db.execute(statement(_COPY_PAYLOAD, [newest_id, row_id]))
        if is_part_of_run:
            newest_id = newest_id or row_id
