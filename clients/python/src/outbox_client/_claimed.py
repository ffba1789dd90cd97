"""The state of one claimed job, which the worker's threads share."""

import asyncio
import logging
import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._job import JobControl, Permanent
from ._outcome import INTERRUPTED, REQUEUE, Outcome

log = logging.getLogger("outbox_client")


class ClaimedJob:
    """Times are from `time.monotonic`, and infinite for something that has not happened.

    `on_outcome` is called once, when the outcome is final. If that was before the handler ended,
    `on_late_end` follows when it does.
    """

    def __init__(
        self,
        queue: str,
        fields: dict[str, Any],
        requested_at: float,
        on_outcome: Callable[[ClaimedJob], None],
        on_late_end: Callable[[ClaimedJob], None],
    ) -> None:
        self.queue, self.fields, self.control = queue, fields, JobControl()
        self.token: str = fields["token"]
        self.lease: float = fields["lease_seconds"]
        # The response may be old if this process was suspended.
        offset: float = fields["lease_offset_seconds"]
        leased_at = min(requested_at + offset, time.monotonic())
        self.expires_at, self.heartbeat_at = leased_at + self.lease, leased_at + self.lease / 3
        # If the lease has ended, another worker may have taken the job. Only a heartbeat can tell.
        self.may_start = time.monotonic() < self.expires_at
        self.timeout = math.inf
        self.queued_on_loop_at = self.started_at = self.cancelled_at = self.ended_at = math.inf
        self.task: asyncio.Task[Any] | None = None
        self.outcome: Outcome | None = None
        self.is_recorded = self.has_suspect_permit = False
        self._on_outcome, self._on_late_end = on_outcome, on_late_end
        self._lock = threading.Lock()
        # What to report instead of the handler's outcome, after a cancellation.
        self._replacement: Outcome | None = None
        # What to report if a cancellation without a replacement keeps the handler from finishing.
        self._unfinished = REQUEUE

    @property
    def has_ended(self) -> bool:
        return self.ended_at < math.inf

    def queue_on_loop(self) -> None:
        with self._lock:
            self.queued_on_loop_at, self.started_at = time.monotonic(), math.inf

    def start(self, timeout: float | None) -> bool:
        """Starts the timeout. Returns false if the job has been cancelled, so that it must not start."""
        with self._lock:
            if self.control.cancelled:
                self.control.has_seen_cancellation = True
                return False
            self.timeout = timeout or math.inf
            self.queued_on_loop_at, self.started_at = math.inf, time.monotonic()
            return True

    def end(self, outcome: Outcome, on_accepted: Callable[[], None] | None = None) -> None:
        """Takes the handler's outcome, and calls `on_accepted` first unless a cancellation replaces it."""
        with self._lock:
            unfinished = self._unfinished if self.control.has_seen_cancellation else None
            replacement = self._replacement or unfinished
            is_late = self.outcome is not None
            self.outcome, self.ended_at = self.outcome or replacement or outcome, time.monotonic()
        try:
            if on_accepted and not is_late and not replacement:
                on_accepted()
        finally:
            (self._on_late_end if is_late else self._on_outcome)(self)

    def cancel(self, cause: str, outcome: Outcome | None = None, *, unless_started: bool = False) -> None:
        """Tells the handler to stop, and reports `outcome` whatever the handler does.

        Without `outcome`, a handler that ends without noticing the cancellation has done all of its work, so
        its own outcome counts. Any other job is requeued.
        """
        with self._lock:
            has_started = self.started_at < math.inf
            if self.outcome or self.control.cancelled or (has_started and unless_started):
                return
            self._replacement = outcome if has_started else REQUEUE
            self.control.is_outcome_replaced = self._replacement is not None
            self.control.cancelled, self.cancelled_at = True, time.monotonic()
        is_failure = has_started and outcome is not None and outcome.action == "nack"
        self._log(self._failure_level() if is_failure else logging.WARNING, "stopping a job", cause)
        if not has_started:
            self.end(REQUEUE)
        self._with_task(self._cancel_task)

    def interrupt(self) -> None:
        """Cancels the job because the worker is shutting down."""
        self._unfinished = INTERRUPTED
        self.cancel("the grace period of the shutdown has ended")

    def abandon(self) -> None:
        """Reports a cancelled job although its handler is still running."""
        with self._lock:
            if self.outcome:
                return
            self.outcome = self._replacement or self._unfinished
        self.warn("cannot stop a job", "its handler is still running; make it check job.cancelled")
        self._on_outcome(self)

    def close_task(self) -> None:
        """Ends an async handler that suppresses cancellations, for which `asyncio.run` would wait forever."""
        self._with_task(_close)

    def warn(self, message: str, cause: object) -> None:
        self._log(logging.WARNING, message, cause)

    def log_failure(self, cause: object, error: BaseException | None = None) -> None:
        self._log(self._failure_level(error), "job failed", cause, error)

    def _failure_level(self, error: BaseException | None = None) -> int:
        """A failure that makes a dead letter is an error, so that error trackers receive it."""
        is_final = isinstance(error, Permanent) or self.fields["attempt"] >= self.fields["max_attempts"]
        return logging.ERROR if is_final else logging.WARNING

    def _log(self, level: int, message: str, cause: object, error: BaseException | None = None) -> None:
        job_id, job_type = self.fields["id"], self.fields["event_type"]
        log.log(level, message + ": id=%s type=%r cause=%r", job_id, job_type, str(cause), exc_info=error)

    def _with_task(self, action: Callable[[asyncio.Task[Any]], None]) -> None:
        if task := self.task:
            with suppress(RuntimeError):  # The loop has been closed.
                task.get_loop().call_soon_threadsafe(action, task)

    def _cancel_task(self, task: asyncio.Task[Any]) -> None:
        if task.cancel():
            self.control.has_seen_cancellation = True


def _close(task: asyncio.Task[Any]) -> None:
    if task.cancel() and (coroutine := task.get_coro()):
        # The task fails when it resumes the closed coroutine. Reading that error keeps it out of the log.
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        with suppress(RuntimeError):
            coroutine.close()
