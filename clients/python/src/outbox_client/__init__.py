"""Enqueue events and jobs in your own transaction, run job workers, and deduplicate events."""

from ._api import WorkerError
from ._enqueue import enqueue, enqueue_async, enqueue_job, enqueue_job_async
from ._job import Job, Permanent, Snooze
from ._once import once, once_async
from ._worker import Worker

__all__ = [
    "Job",
    "Permanent",
    "Snooze",
    "Worker",
    "WorkerError",
    "enqueue",
    "enqueue_async",
    "enqueue_job",
    "enqueue_job_async",
    "once",
    "once_async",
]
