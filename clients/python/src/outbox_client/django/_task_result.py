"""Presents a job as the result of a Django task."""

import re
from dataclasses import replace
from datetime import datetime
from typing import Any

from django.conf import settings
from django.tasks import TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.utils import timezone

from .._drivers import query
from .._job_info import JobInfo
from .._receipt import NotStored
from .._statement import Statement

_STATUSES = {
    "waiting": TaskResultStatus.READY,
    "retrying": TaskResultStatus.READY,
    "running": TaskResultStatus.RUNNING,
    "completed": TaskResultStatus.SUCCESSFUL,
    "failed": TaskResultStatus.FAILED,
    "cancelled": TaskResultStatus.FAILED,
}


class Result(TaskResult):
    __slots__ = ()

    @property
    def return_value(self) -> object:
        value = super().return_value
        if isinstance(value, NotStored):
            raise value.error()
        return value


def new_result(task: Any, job_id: str, payload: Any, status: object, attempts: int, **fields: Any) -> Result:
    defaults: dict[str, Any] = dict.fromkeys(
        ["enqueued_at", "started_at", "last_attempted_at", "finished_at"]
    )
    return Result(
        task=task,
        id=job_id,
        status=status,
        args=payload["args"],
        kwargs=payload["kwargs"],
        backend=task.backend,
        # Django counts these to get the attempts. The outbox does not keep the worker of every run.
        worker_ids=["outbox"] * attempts,
        **defaults | {"errors": []} | fields,
    )


def stored_result(conn: object, task: Any, job: JobInfo) -> Result:
    result = new_result(
        replace(task, priority=job.priority, run_after=django_time(job.run_at)),
        job.id,
        job.payload,
        _STATUSES[job.state],
        job.attempts,
        enqueued_at=django_time(job.created_at),
        finished_at=django_time(job.finished_at),
        errors=[_task_error(text) for text in _errors(conn, job)],
    )
    if job.state == "completed":
        update(result, _return_value=_return_value(job))
    return result


def _return_value(job: JobInfo) -> object:
    # Unlike the attribute, this does not raise, which is left to `Result.return_value`.
    match vars(job)["result"]:
        # The value is wrapped, so that None differs from a job that was completed without a result.
        case {"value": value} | (NotStored() as value):
            return value
    return NotStored("the job was completed without one")


def update(result: Result, **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def django_time(time: datetime | None) -> datetime | None:
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def _errors(conn: object, job: JobInfo) -> list[str]:
    """Returns the error of each failed attempt, or only the last error if there is no history."""
    if job.error is None and job.attempts < 2:
        return []
    postgresql = """SELECT tried.error
        FROM outbox_tasks AS job, outbox_tries_v1(job.seq, job.created_at) AS tried
        WHERE job.id = CAST(? AS text)::uuid ORDER BY tried.at"""
    sqlite = """SELECT tried.error FROM outbox_tasks AS job JOIN outbox_tries AS tried USING (seq)
        WHERE job.id = ? ORDER BY tried.at"""
    rows = query(conn, Statement((), (postgresql, [job.id]), (sqlite, [job.id])))
    return [error or "" for (error,) in rows] or ([job.error] if job.error else [])


def _task_error(text: str) -> object:
    """Finds the class on the line after the last frame. `Permanent` and timeouts store no traceback."""
    path = ["Exception", *re.findall(r"^  .*\n([\w.]+)(?:: |$)", text, re.MULTILINE)][-1]
    return TaskError(exception_class_path=path if "." in path else f"builtins.{path}", traceback=text)
