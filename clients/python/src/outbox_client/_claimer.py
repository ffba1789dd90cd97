"""Claims jobs for the free slots of one queue, and decides which of them start."""

import asyncio
import random
import time
from collections.abc import Callable
from contextlib import closing, suppress

from ._api import CLAIM_WAIT, MAX_JOBS_PER_CLAIM, Api, Unavailable
from ._claimed import ClaimedJob, log
from ._connection import Relay
from ._execution import Executor
from ._outcome import REQUEUE, snooze
from ._settings import Settings
from ._slots import Slots, suspect_permit

# A job that has been lost this often may be what crashes its workers.
_SUSPECT_LOST_COUNT = 2

# With `once`, how often a queue that has yielded no job is checked again.
_ONCE_POLL_INTERVAL = 1


class Claimer:
    def __init__(
        self,
        queue: str,
        settings: Settings,
        relay: Relay,
        slots: Slots,
        executor: Executor,
        on_outcome: Callable[[ClaimedJob], None],
        on_drained: Callable[[], None],
    ) -> None:
        self._queue, self._settings, self._relay, self._slots = queue, settings, relay, slots
        self._api, self._executor, self._on_outcome = Api(relay), executor, on_outcome
        self._on_drained = on_drained
        self._is_stopping = self.is_paused = False

    def run(self) -> None:
        queue, is_failing, wait = self._queue, False, 0 if self._settings.once else CLAIM_WAIT
        request: dict[str, object] = {"worker": self._settings.name}
        if self._settings.lease is not None:
            request["lease_seconds"] = self._settings.lease
        with closing(self._api):
            while free_slots := self._wait_for_slots():
                requested_at, address, outcomes = time.monotonic(), self._relay.address, self._slots.outcomes
                try:
                    jobs, is_held_back = self._api.claim(queue, {**request, "max": free_slots}, wait)
                except Unavailable as error:
                    if not is_failing and not self._is_stopping:
                        log.warning("cannot claim jobs; retrying: queue=%r cause=%r", queue, str(error))
                    is_failing = True
                    self._back_off(address)
                    continue
                if is_failing:
                    log.info("claiming jobs again: queue=%r", queue)
                is_failing = False
                callbacks = self._on_outcome, self._slots.release
                self._start([ClaimedJob(queue, fields, requested_at, *callbacks) for fields in jobs])
                if self._settings.once:
                    wait = _ONCE_POLL_INTERVAL if is_held_back else 0
                    self._stop_if_drained(None if jobs or is_held_back else outcomes)

    def stop(self) -> None:
        self._is_stopping = True
        self._api.withdraw()
        self._slots.notify()

    def pause_until_idle(self, loop: asyncio.AbstractEventLoop) -> None:
        """Claims nothing until the event loop has run the callbacks that are now waiting."""

        def resume() -> None:
            self.is_paused = False
            self._slots.notify()

        if not self.is_paused:
            self.is_paused = True
            with suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(resume)

    def _wait_for_slots(self) -> int:
        """Returns the number of jobs to claim, or 0 if the worker is stopping."""

        def free() -> int:
            return self._settings.slots(self._queue) - self._slots.used(self._queue)

        self._slots.wait_for(
            lambda: self._is_stopping or (free() and self._relay.address and not self.is_paused)
        )
        return 0 if self._is_stopping else min(free(), MAX_JOBS_PER_CLAIM)

    def _stop_if_drained(self, empty_since: int | None) -> None:
        if self._slots.note_claim(self._queue, empty_since):
            self._on_drained()
        if empty_since is not None:
            self._slots.wait_for(
                lambda: self._is_stopping or self._slots.outcomes != empty_since, _ONCE_POLL_INTERVAL
            )

    def _back_off(self, address: object) -> None:
        # A new address means that the engine has been restarted.
        self._slots.wait_for(
            lambda: self._is_stopping or self._relay.address is not address, random.uniform(1, 2)
        )

    def _start(self, jobs: list[ClaimedJob]) -> None:
        self._slots.take(jobs)
        self._slots.wait_for(lambda: self._is_stopping or all(job.may_start or job.outcome for job in jobs))
        admitted, declined = [], []
        for job in jobs:
            is_suspect = job.fields["lost_count"] >= _SUSPECT_LOST_COUNT
            if job.outcome:  # Its heartbeat has failed.
                continue
            if self._is_stopping or self.is_paused:
                job.end(REQUEUE)
            elif is_suspect and not suspect_permit.acquire(blocking=False):
                job.end(snooze(random.uniform(1, 2)))
            else:
                job.has_suspect_permit = is_suspect
                admitted.append(job)
                continue
            declined.append(job)
        # Surplus suspects are snoozed before any job starts, because a poison job may crash the process.
        self._slots.wait_for(lambda: all(job.is_recorded for job in declined))
        self._executor.submit(admitted, self._slots.used(self._queue))
