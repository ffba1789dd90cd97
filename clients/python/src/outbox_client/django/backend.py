"""A backend for Django's task interface. `manage.py outbox_worker` runs its tasks."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from django.conf import settings
from django.core import checks
from django.db import DEFAULT_DB_ALIAS, connections
from django.tasks import TaskResultStatus, signals
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.utils import timezone

from .. import _codec as codec
from .._enqueue import enqueue_job
from .._job_info import get_job
from ._outbox import TASK_QUEUE_PREFIX, outbox
from ._task_handler import find_task
from ._task_result import Result, new_result, stored_result, update

__all__ = ["OutboxBackend"]


class OutboxBackend(BaseTaskBackend):
    """Enqueues tasks in the current transaction of the database in `OPTIONS["DATABASE"]`."""

    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, object]) -> None:
        super().__init__(alias, params)
        # Lets testing.drain find the queues. The handlers are looked up for each job.
        for queue in self._outbox_queues(self._database):
            outbox._handlers.setdefault(queue, {})

    @property
    def _database(self) -> str:
        return str(self.options.get("DATABASE", DEFAULT_DB_ALIAS))

    def _outbox_queues(self, database: str) -> list[str]:
        return [TASK_QUEUE_PREFIX + queue for queue in sorted(self.queues) if database == self._database]

    def check(self, **_: object) -> list[object]:
        problems = [
            f'has the unknown option {name!r}. The only option is "DATABASE".'
            for name in self.options
            if name != "DATABASE"
        ]
        if self._database not in settings.DATABASES:
            problems.append(f"uses the database {self._database!r}, which is not in DATABASES.")
        if not self.queues:
            problems.append("has no QUEUES. List all of them, so that workers can serve them.")
        return [checks.Error(f"TASKS[{self.alias!r}] {text}", id="outbox_client.E002") for text in problems]

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Result:
        self.validate_task(task)
        if find_task(task.module_path) is None:
            raise InvalidTask(
                f"A worker could not find {task.module_path}. "
                "Declare it with @task at the top level of its module."
            )
        payload = {"args": args, "kwargs": kwargs}
        # This converts the arguments, and rejects those that are not JSON.
        result = new_result(task, "", payload, TaskResultStatus.READY, 0, enqueued_at=timezone.now())
        is_naive = task.run_after is not None and timezone.is_naive(task.run_after)
        job_id = enqueue_job(
            connections[self._database],
            TASK_QUEUE_PREFIX + task.queue_name,
            task.module_path,
            # Django accepts the keys 1 and "1" in one dict, of which only one would arrive.
            codec.encode({"args": result.args, "kwargs": result.kwargs}),
            priority=int(task.priority),
            run_at=timezone.make_aware(task.run_after) if is_naive else task.run_after,
        )
        update(result, id=job_id)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Result:
        conn, job = connections[self._database], None
        with suppress(ValueError):  # The id is not a UUID.
            job = get_job(conn, result_id)
        if job is None or not job.queue.startswith(TASK_QUEUE_PREFIX):
            raise TaskResultDoesNotExist(result_id)
        if (task := find_task(job.event_type or "")) is None:
            raise InvalidTask(f"Cannot find {job.event_type}. Import its module from an app's tasks.py.")
        queue_name = job.queue.removeprefix(TASK_QUEUE_PREFIX)
        return stored_result(conn, replace(task, backend=self.alias, queue_name=queue_name), job)
