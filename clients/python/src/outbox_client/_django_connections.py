"""Closes Django's broken and expired database connections around each job, as Django does for requests.

Nothing here imports Django, or has an effect unless the application has configured it.
"""

import asyncio
import sys
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakKeyDictionary

from ._claimed import log


def close_old_connections(*, only_broken: bool = False) -> None:
    """Closes connections of the current thread."""
    if not (connections := _connections()):
        return
    try:
        options = {"initialized_only": True} if sys.modules["django"].VERSION >= (4, 1) else {}
        for connection in connections.all(**options):
            # An open transaction belongs to a test case or to another job.
            if connection.in_atomic_block:
                continue
            connection.queries_log.clear()
            if connection.connection is None:
                continue
            # Django then tests the connection before its next use, so that a dead one costs no attempt.
            connection.health_check_enabled, connection.health_check_done = True, False
            if not only_broken:
                connection.close_if_unusable_or_obsolete()
            elif connection.errors_occurred and not connection.is_usable():
                connection.close()
    except Exception as error:
        log.warning("cannot close Django's old database connections: cause=%r", str(error))


@dataclass
class _LoopState:
    running_jobs: int = 0
    has_queued_cleanup: bool = False
    tasks: "set[asyncio.Task[None]]" = field(default_factory=set)


_loops: WeakKeyDictionary[asyncio.AbstractEventLoop, _LoopState] = WeakKeyDictionary()


class AsyncCleanup:
    """Wraps an async handler. The ORM calls of all async handlers share one thread and its connections.

    That thread runs its calls in order, so queuing the cleanup is enough. Waiting for it would make every job
    wait for the slowest query of any other job.
    """

    _state: _LoopState | None = None

    async def __aenter__(self) -> None:
        if _connections():
            state = _loops.setdefault(asyncio.get_running_loop(), _LoopState())
            _queue_cleanup(state)
            # Lets the cleanup's task reach the thread's queue.
            await asyncio.sleep(0)
            self._state = state
            state.running_jobs += 1

    async def __aexit__(self, *_: object) -> None:
        if state := self._state:
            state.running_jobs -= 1
            _queue_cleanup(state)


def _queue_cleanup(state: _LoopState) -> None:
    if not state.has_queued_cleanup:
        state.has_queued_cleanup = True
        task = asyncio.create_task(_clean_up(state))
        state.tasks.add(task)
        task.add_done_callback(state.tasks.discard)


async def _clean_up(state: _LoopState) -> None:
    # Another job may be in the middle of reading from a cursor.
    is_shared = state.running_jobs > 0

    def close() -> None:
        state.has_queued_cleanup = False
        close_old_connections(only_broken=is_shared)

    try:
        await sys.modules["asgiref.sync"].sync_to_async(close)()
    except RuntimeError:  # The thread has ended, for example with an async test.
        state.has_queued_cleanup = False


def _connections() -> Any:
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    return connections if connections is not None and sys.modules["django.conf"].settings.configured else None
