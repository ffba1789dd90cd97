"""Claims jobs for the free slots of one queue, and decides which of them start."""

import asyncio
import random
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

from ._api import CLAIM_WAIT, MAX_JOBS_PER_CLAIM, Api, Unavailable
from ._claimed import ClaimedJob, log
from ._connection import Relay
from ._execution import Executor
from ._outage import Outage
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
        outage: Outage,
        executor: Executor,
        on_outcome: Callable[[ClaimedJob], None],
        on_idle: Callable[[int], None],
        is_stopping: Callable[[], bool],
        spawn: Callable[[str, Callable[[], None]], object],
    ) -> None:
        self._queue, self._settings, self._relay, self._slots = queue, settings, relay, slots
        self._api, self._executor, self._on_outcome = Api(relay), executor, on_outcome
        self._on_idle, self._is_stopping, self._spawn = on_idle, is_stopping, spawn
        self._outage, self._waits_for_engine = outage, True
        self.is_paused = False
        # Held while claimed jobs wait for a renewed lease or for the snooze of a surplus suspect.
        self._delayed_start = threading.Lock()

    def run(self) -> None:
        queue, is_failing, wait = self._queue, False, 0 if self._settings.once else CLAIM_WAIT
        with closing(self._api):
            while free_slots := self._wait_for_slots():
                # With `once`, the claims that fail while the engine restarts count as an outage.
                self._waits_for_engine = not self._settings.once
                requested_at, address, changes = time.monotonic(), self._relay.address, self._slots.changes
                try:
                    claimed, is_held_back = self._api.claim(queue, self._claim_fields(free_slots), wait)
                except Unavailable as error:
                    if not is_failing and not self._is_stopping():
                        log.warning("cannot claim jobs; retrying: queue=%r cause=%r", queue, str(error))
                    is_failing = True
                    self._outage.note_failure(error, requested_at)
                    self._back_off(address)
                    continue
                self._outage.note_success()
                if is_failing:
                    log.info("claiming jobs again: queue=%r", queue)
                is_failing = False
                jobs = self.create_jobs(claimed, requested_at)
                self._slots.take(jobs)
                self._start(jobs)
                if self._settings.once:
                    wait = _ONCE_POLL_INTERVAL if is_held_back else 0
                    self._note_claim(None if jobs or is_held_back else changes)

    def claim_for_ack(self, freed_slots: int) -> dict[str, object] | None:
        """Returns the claim for the slots that an ack frees, or `None` if the queue must not claim now."""
        if self._is_stopping() or self.is_paused or self._delayed_start.locked():
            return None
        return {"queue": self._queue, **self._claim_fields(freed_slots)}

    def create_jobs(self, claimed: list[dict[str, Any]], requested_at: float) -> list[ClaimedJob]:
        callbacks = self._on_outcome, self._slots.release
        return [ClaimedJob(self._queue, fields, requested_at, *callbacks) for fields in claimed]

    def start_without_blocking(self, jobs: list[ClaimedJob]) -> None:
        """Starts the jobs of an ack's claim. The reporter must not wait for a snooze that it has to send."""
        if all(job.may_start and not _is_suspect(job) for job in jobs):
            self._start(jobs)
        else:
            # The claimer's own thread may be in a long poll.
            self._spawn("starter", lambda: self._start(jobs))

    def stop(self) -> None:
        """Interrupts the claimer's waits. Call it when `is_stopping` has become true."""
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
        """Returns the number of free slots, or 0 if the worker is stopping."""

        def free() -> int:
            return self._settings.slots(self._queue) - self._slots.used(self._queue)

        def may_claim() -> bool:
            return not self.is_paused and (self._relay.address is not None or not self._waits_for_engine)

        self._slots.wait_for(lambda: self._is_stopping() or (free() and may_claim()))
        return 0 if self._is_stopping() else free()

    def _note_claim(self, empty_since: int | None) -> None:
        is_idle = self._slots.note_claim(self._queue, empty_since)
        if empty_since is not None:
            if is_idle:
                self._on_idle(empty_since)
            self._slots.wait_for(
                lambda: self._is_stopping() or self._slots.changes != empty_since, _ONCE_POLL_INTERVAL
            )

    def _back_off(self, address: object) -> None:
        # A new address means that the engine has been restarted.
        self._slots.wait_for(
            lambda: self._is_stopping() or self._relay.address is not address, random.uniform(1, 2)
        )

    def _claim_fields(self, slots: int) -> dict[str, object]:
        fields: dict[str, object] = {"worker": self._settings.name, "max": min(slots, MAX_JOBS_PER_CLAIM)}
        if self._settings.lease is not None:
            fields["lease_seconds"] = self._settings.lease
        return fields

    def _start(self, jobs: list[ClaimedJob]) -> None:
        """Blocks only if a job is a suspect or its lease has ended."""
        self._delay_start(lambda: self._is_stopping() or all(job.may_start or job.outcome for job in jobs))
        is_declining = self._is_stopping() or self.is_paused
        admitted, surplus = [], []
        for job in jobs:
            if job.outcome:  # Its heartbeat has failed.
                continue
            if is_declining:
                job.end(REQUEUE)
            elif _is_suspect(job) and not suspect_permit.acquire(blocking=False):
                job.end(snooze(random.uniform(1, 2)))
                surplus.append(job)
            else:
                job.has_suspect_permit = _is_suspect(job)
                admitted.append(job)
        # Surplus suspects are snoozed before any job starts, because a poison job may crash the process.
        self._delay_start(lambda: all(job.is_recorded for job in surplus))
        self._executor.submit(admitted, self._slots.used(self._queue))

    def _delay_start(self, condition: Callable[[], bool]) -> None:
        if not condition():
            with self._delayed_start:
                self._slots.wait_for(condition)


def _is_suspect(job: ClaimedJob) -> bool:
    return bool(job.fields["lost_count"] >= _SUSPECT_LOST_COUNT)
