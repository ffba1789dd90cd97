"""Finds Django tasks, and runs them as jobs."""

import sys
import traceback
from functools import cache, partial
from typing import Any

from django.tasks import Task, TaskContext, TaskResultStatus, signals
from django.tasks.base import TaskError
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules

from .._app import encode_result
from .._handler import Handler
from .._job import Job, Permanent, Snooze
from .._outcome import unwrap_group
from ._task_result import Result, django_time, new_result, update


def find_handler(path: str) -> Handler | None:
    task = find_task(path)
    return None if task is None else Handler(partial(_run, task), None, encode_result)


@cache
def import_tasks() -> None:
    autodiscover_modules("tasks")


def find_task(path: str) -> Any:
    """Returns a declared task, or None. `path` comes from the database, so it is never imported."""
    module_name = path.rpartition(".")[0]
    if module_name not in sys.modules:
        import_tasks()
    for value in list(getattr(sys.modules.get(module_name), "__dict__", {}).values()):
        # Unlike isinstance, this does not evaluate Django's lazy objects.
        if issubclass(type(value), Task) and value.module_path == path:
            return value
    return None


def _run(task: Any, job: Job) -> object:
    match job.payload:
        case {"args": list(), "kwargs": dict()}:
            pass
        case _:
            raise Permanent('the payload of a task must be {"args": [...], "kwargs": {...}}')
    now = timezone.now()
    times = {"enqueued_at": django_time(job.created_at), "started_at": now, "last_attempted_at": now}
    result = new_result(task, job.id, job.payload, TaskResultStatus.RUNNING, job.attempt, **times)
    signals.task_started.send(type(result.task.get_backend()), task_result=result)
    context = [TaskContext(task_result=result)] if task.takes_context else []
    try:
        value = task.call(*context, *result.args, **result.kwargs)
    except Exception as raised:
        error = unwrap_group(raised)
        is_final = isinstance(error, Permanent) or job.attempt >= job.max_attempts
        if is_final and not isinstance(error, Snooze):
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            result.errors.append(TaskError(exception_class_path=path, traceback=traceback.format_exc()))
            _finish(result, status=TaskResultStatus.FAILED)
        raise
    _finish(result, status=TaskResultStatus.SUCCESSFUL, _return_value=value)
    return {"value": value}


def _finish(result: Result, **fields: object) -> None:
    update(result, finished_at=timezone.now(), **fields)
    # A receiver that fails must not change the task's outcome. Django logs its error.
    signals.task_finished.send_robust(type(result.task.get_backend()), task_result=result)
