"""Merges unique jobs for `drain`, by the rules of a claim."""

from ._job_info import MERGED_INTO, StoredJob
from ._job_table import JobTable

_DELAY_TOLERANCE_MS = 1000


async def merge_duplicates(table: JobTable, job: StoredJob) -> None:
    """Completes the duplicates that the job absorbs, and gives it the newest of their payloads."""
    # Only jobs that have never started are merged, and those have no `last_error`.
    if job.status != "PENDING" or job.last_error is not None:
        return
    waiting = [
        other
        for other in await table.unfinished([job.queue], job.key_id)
        if (other.status, other.key_type, other.event_type) == ("PENDING", job.key_type, job.event_type)
    ]
    now = await table.now()
    newest: StoredJob | None = None
    absorbed = []
    for other in reversed(waiting):
        if other.id != job.id and _is_absorbed(other, job, now):
            absorbed.append(other)
        elif newest:
            # An earlier row that keeps waiting takes the payload too, or it would undo this run.
            await table.copy_payload(newest, other)
        if not newest and (absorbed or other.id == job.id):
            newest = other
    for other in absorbed:
        await table.complete(other, MERGED_INTO + job.id)


def _is_absorbed(other: StoredJob, job: StoredJob, now: int) -> bool:
    if other.last_error is not None:
        return False
    if other.available_at is None or other.available_at <= now:
        return True
    # The job's own delay starts at `updated_at`, which leaves out the time before a move or a replay.
    own_delay = max((job.available_at or 0) - job.updated_at, 0)
    return other.available_at - other.created_at - _DELAY_TOLERANCE_MS <= own_delay
