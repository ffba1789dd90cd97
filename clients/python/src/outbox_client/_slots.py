"""The jobs that a worker holds. A job uses a slot until its outcome is recorded and its handler has ended."""

import threading
from collections.abc import Callable, Iterable, Iterator

from ._claimed import ClaimedJob

# Scanning the jobs at this interval is much cheaper than a timer for each job.
_SCAN_INTERVAL = 0.05

# A process runs one suspected poison job at a time.
suspect_permit = threading.Lock()


class Slots:
    def __init__(self, queues: Iterable[str]) -> None:
        self._changed = threading.Condition()
        # What the threads in `wait_for` are waiting for.
        self._conditions: list[Callable[[], object]] = []
        self._jobs: dict[str, set[ClaimedJob]] = {queue: set() for queue in queues}
        self._closed = threading.Event()
        # The number of recorded outcomes and drains of the sinks. Each can make further jobs ready.
        self.changes = 0
        # That number at the start of each queue's latest claim, if the claim found nothing.
        self._empty_since: dict[str, int | None] = dict.fromkeys(self._jobs)

    def used(self, queue: str) -> int:
        with self._changed:
            return len(self._jobs[queue])

    def jobs(self) -> list[ClaimedJob]:
        with self._changed:
            return [job for jobs in self._jobs.values() for job in jobs]

    def take(self, jobs: Iterable[ClaimedJob]) -> None:
        with self._changed:
            for job in jobs:
                self._jobs[job.queue].add(job)
            self.notify()

    def record(self, jobs: list[ClaimedJob], successors: Iterable[ClaimedJob] = ()) -> None:
        """`successors` take over slots of these jobs in the same step, so no thread sees those slots free."""
        with self._changed:
            for job in successors:
                self._jobs[job.queue].add(job)
            for job in jobs:
                job.is_recorded = True
            self.changes += len(jobs)
            self.release(*jobs)

    def are_recorded(self) -> bool:
        return all(job.is_recorded for job in self.jobs())

    def note_claim(self, queue: str, empty_since: int | None) -> bool:
        """Returns whether all queues are empty, and no job is left that could change that."""
        with self._changed:
            self._empty_since[queue] = empty_since
            return set(self._empty_since.values()) == {self.changes} and self.are_recorded()

    def note_drain(self, requested_at: int) -> bool:
        """Counts a drain as a change, unless there has been another change since its request."""
        with self._changed:
            if is_current := requested_at == self.changes:
                self.changes += 1
                self.notify()
            return is_current

    def release(self, *jobs: ClaimedJob) -> None:
        """Frees the slots that these jobs no longer need."""
        with self._changed:
            for job in jobs:
                if job.is_recorded and job.has_ended:
                    self._jobs[job.queue].discard(job)
                    if job.has_suspect_permit:
                        job.has_suspect_permit = False
                        suspect_permit.release()
            self.notify()

    def wait_for(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Checks the condition after each change to the slots, and after each call of `notify`."""
        with self._changed:
            self._conditions.append(condition)
            try:
                return bool(self._changed.wait_for(condition, timeout))
            finally:
                self._conditions.remove(condition)

    def notify(self) -> None:
        with self._changed:
            # Checking the conditions here is much cheaper than waking their threads for every job.
            if any(condition() for condition in self._conditions):
                self._changed.notify_all()

    def scans(self) -> Iterator[list[ClaimedJob]]:
        """Yields the jobs at short intervals until `close` is called. It sleeps while there are none."""
        while True:
            self.wait_for(lambda: self._closed.is_set() or any(self._jobs.values()))
            if self._closed.wait(_SCAN_INTERVAL):
                return
            yield self.jobs()

    def close(self) -> None:
        """Gives up on the remaining outcomes, so that other workers in this process can get the permit."""
        self._closed.set()
        self.record(self.jobs())
