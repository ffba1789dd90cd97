"""Ends a worker that runs with `once` if its database or relay stays unavailable."""

import math
import threading
import time
from collections.abc import Callable

from ._api import Unavailable, WorkerError
from ._slots import Slots

# The engine has the same limit at its start.
MAX_OUTAGE = 45.0


class Outage:
    """An outage lasts while no claim or report of an outcome succeeds."""

    def __init__(self, slots: Slots, once: bool, fail: Callable[[WorkerError], None]) -> None:
        self._slots, self._limit, self._fail = slots, MAX_OUTAGE if once else math.inf, fail
        self._lock = threading.Lock()
        self._succeeded_at = -math.inf
        # The time and the cause. Later errors may only show that the engine is restarting.
        self._first_failure: tuple[float, str] | None = None

    def note_success(self) -> None:
        with self._lock:
            self._succeeded_at, self._first_failure = time.monotonic(), None

    def note_failure(self, error: Unavailable, requested_at: float) -> None:
        with self._lock:
            self._first_failure = self._first_failure or (max(requested_at, self._succeeded_at), str(error))
            since, cause = self._first_failure
        now = time.monotonic()
        # A running job may outlast the outage for as long as it has its lease.
        if now - since >= self._limit and all(
            job.has_ended or now >= job.expires_at for job in self._slots.jobs()
        ):
            problem = f"the database or the relay has been unavailable for {self._limit:g} seconds"
            self._fail(WorkerError(f"cannot run jobs, because {problem}: {cause}"))
