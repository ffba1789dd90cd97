"""A backend for Django's task interface. `manage.py outbox_worker` runs its tasks."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from django.conf import settings
from django.core import checks
from django.db import DEFAULT_DB_ALIAS, connections, router
from django.tasks import TaskResultStatus, signals
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.utils import timezone

from .. import _codec as codec
from .._enqueue import enqueue_job
from .._job_info import get_job
from .._sources import SourceError
from ._config import has_source, option
from ._outbox import TASK_QUEUE_PREFIX, outbox
from ._sources import APP_LABEL, has_outbox, is_covered, is_source
from ._task_handler import find_task
from ._task_result import Result, new_result, stored_result, update

__all__ = ["OutboxBackend"]


class OutboxTask:
    """Stands for a model in calls of the routers, like the `CacheEntry` of Django's database cache."""

    _meta = SimpleNamespace(
        app_label=APP_LABEL,
        model_name="outboxtask",
        object_name="OutboxTask",
        label=f"{APP_LABEL}.OutboxTask",
        label_lower=f"{APP_LABEL}.outboxtask",
        db_table="outbox_tasks",
        abstract=False,
        managed=True,
        proxy=False,
        swapped=False,
    )


class OutboxBackend(BaseTaskBackend):
    """Enqueues tasks in the current transaction of `OPTIONS["DATABASE"]`, a routed source, or `default`."""

    supports_defer = supports_async_task = supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, object]) -> None:
        super().__init__(alias, params)
        # Lets testing.drain find the queues. The handlers are looked up for each job.
        for queue in self._queue_names():
            outbox._handlers.setdefault(queue, {})

    @property
    def _database(self) -> str:
        return str(self.options.get("DATABASE", DEFAULT_DB_ALIAS))

    @property
    def supports_get_result(self) -> bool:
        return not is_source(self._connection())

    def _connection(self) -> Any:
        """Follows the routers only to a source, because a worker serves many sources, but only one store."""
        if "DATABASE" not in self.options and _reads_sources(DEFAULT_DB_ALIAS):
            routed = connections[router.db_for_write(OutboxTask)]
            # The enqueue refuses a source that is not read, instead of running a tenant's task without it.
            if is_source(routed) and (is_covered(routed) or has_outbox(routed)):
                return routed
        return connections[self._database]

    def _queue_names(self) -> list[str]:
        return [TASK_QUEUE_PREFIX + queue for queue in sorted(self.queues)]

    def _outbox_queues(self, database: str) -> list[str]:
        """Returns the queues that the worker of `database` serves."""
        is_served = database == self._database or (
            _reads_sources(database)
            and ("DATABASE" not in self.options or is_source(connections[self._database]))
        )
        return self._queue_names() if is_served else []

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
            self._connection(),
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
        conn, job = self._connection(), None
        if is_source(conn):
            raise SourceError(
                f"cannot get the result of a task: the database {conn.alias!r} is a source, so its tasks run "
                "in the store, which keeps their results; let the task save its result in one of your models"
            )
        with suppress(ValueError):  # The id is not a UUID.
            job = get_job(conn, result_id)
        if job is None or not job.queue.startswith(TASK_QUEUE_PREFIX):
            raise TaskResultDoesNotExist(result_id)
        if (task := find_task(job.event_type or "")) is None:
            raise InvalidTask(f"Cannot find {job.event_type}. Import its module from an app's tasks.py.")
        queue_name = job.queue.removeprefix(TASK_QUEUE_PREFIX)
        return stored_result(conn, replace(task, backend=self.alias, queue_name=queue_name), job)


def _reads_sources(database: str) -> bool:
    """Whether the worker of `database` gets jobs from sources. On MySQL, a shared relay must have one."""
    return has_source() or bool(option("URL") and connections[database].vendor == "mysql")
