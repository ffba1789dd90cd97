"""Decides when a worker that runs with `once` is done."""

import threading
from collections.abc import Callable

from ._api import WorkerError
from ._slots import Slots


class Completion:
    """Jobs write events and fan-out creates jobs, so the worker ends after a drain that no job has followed.

    `request_drain` returns false for a shared relay. Requests are numbered by `Slots.changes`.
    """

    def __init__(
        self,
        slots: Slots,
        request_drain: Callable[[int], bool],
        stop: Callable[[], None],
        fail: Callable[[WorkerError], None],
    ) -> None:
        self._slots, self._request_drain, self._stop, self._fail = slots, request_drain, stop, fail
        self._lock = threading.Lock()
        self._drained_at: int | None = None
        self._error: str | None = None

    def on_idle(self, changes: int) -> None:
        """Call this whenever all queues were found empty after this number of changes."""
        with self._lock:
            if changes != self._slots.changes:
                return
            if changes != self._drained_at and self._request_drain(changes):
                return
            if self._error:
                self._fail(WorkerError(self._error))
            self._stop()

    def on_drained(self, request: int, error: str | None) -> None:
        with self._lock:
            if self._slots.note_drain(request):
                self._drained_at, self._error = request + 1, error
