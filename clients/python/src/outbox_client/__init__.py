"""Define and run background jobs, enqueue them in your own transaction, and deduplicate events."""

from ._api import WorkerError
from ._app import Outbox
from ._definition import JobDefinition
from ._enqueue import enqueue, enqueue_async, enqueue_job, enqueue_job_async
from ._job import Job, Permanent, Snooze
from ._job_info import JobInfo, get_job, get_job_async
from ._once import once, once_async
from ._sources import SourceError
from ._waiting_job import cancel_job, cancel_job_async, reschedule_job, reschedule_job_async
from ._worker import Worker

__all__ = [
    "Job",
    "JobDefinition",
    "JobInfo",
    "Outbox",
    "Permanent",
    "Snooze",
    "SourceError",
    "Worker",
    "WorkerError",
    "cancel_job",
    "cancel_job_async",
    "enqueue",
    "enqueue_async",
    "enqueue_job",
    "enqueue_job_async",
    "get_job",
    "get_job_async",
    "once",
    "once_async",
    "reschedule_job",
    "reschedule_job_async",
]
