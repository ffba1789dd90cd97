"""The project's job definitions, and how a worker for one of its databases is configured."""

from copy import copy
from typing import Any

from django.apps import apps
from django.utils.module_loading import autodiscover_modules

from .._app import Connection, Outbox
from .._drivers import is_django
from .._handler import Handler
from ._sources import tenant_name

# Tasks get queues of their own, because their stored policies have `ordering = "none"`.
TASK_QUEUE_PREFIX = "tasks-"


class ProjectOutbox(Outbox):
    def _import_jobs(self) -> None:
        if apps.ready:
            autodiscover_modules("jobs")
        # A task queue's policy is no mistake if the settings select another task backend.
        for queue in self._policies:
            if queue.startswith(TASK_QUEUE_PREFIX):
                self._handlers.setdefault(queue, {})

    def _fallback(self, queue: str, job_type: str) -> Handler | None:
        if not queue.startswith(TASK_QUEUE_PREFIX):
            return None
        # The task interface is optional.
        from ._task_handler import find_handler

        return find_handler(job_type)

    def _default_tenant(self, conn: object) -> str | None:
        return tenant_name(conn) if is_django(conn) else None

    def _for_worker(self, name: str | None, connection: Connection, task_queues: list[str]) -> Outbox:
        """Returns a copy. The original has no schema, so that producers use their `search_path`."""
        app = copy(self)
        app._name, app._settings = name or self._name, connection
        # A queue without handlers is a task queue, which may belong to another database.
        foreign = {queue for queue, jobs in self._handlers.items() if not jobs and queue not in task_queues}
        app._handlers = {queue: jobs for queue, jobs in self._handlers.items() if queue not in foreign}
        app._policies = {queue: policy for queue, policy in self._policies.items() if queue not in foreign}
        if connection.url is None:
            unordered: dict[str, Any] = {"workers": True, "ordering": "none"}
            app._policies |= {queue: unordered | self._policies.get(queue, {}) for queue in task_queues}
        return app


outbox: ProjectOutbox = ProjectOutbox(name="django")
