"""Renews the lease of one job and records its outcome, on a thread that the handler cannot block."""

import math
import random
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from ._api import REQUEST_TIMEOUT, Api, Unavailable, WorkerError
from ._execution import Execution
from ._outcome import REQUEUE, Outcome, nack

# How long a cancelled handler may take to stop before its job is reported anyway.
STOP_TIMEOUT = 10.0

_RETRY_INTERVAL = 1.0


class Lease:
    def __init__(self, api: Api, execution: Execution, on_error: Callable[[WorkerError], None]) -> None:
        self._api, self._execution, self._on_error = api, execution, on_error
        self._length: float = execution.fields["lease_seconds"]
        self._renewed_at = execution.leased_at
        self._heartbeat_at = self._renewed_at + self._length / 3

    def hold(self, timeout: float | None) -> None:
        """Sends heartbeats until the handler ends, or has ignored a cancellation for too long."""
        execution = self._execution
        if not self._renew_until(execution.changed, math.inf if timeout is None else timeout):
            self._cancel(f"timed out after {timeout:g}s", is_failure=True)
        # Heartbeats continue while the handler stops, so that its key's next job does not start early.
        if not self._renew_until(execution.ended, STOP_TIMEOUT):
            execution.warn("cannot stop a job", "its handler is still running; make it check job.cancelled")

    def record(self, abandoned: threading.Event) -> None:
        """Reports the outcome, and retries while the relay is unavailable or the job is locked."""
        execution = self._execution
        outcome = execution.outcome or REQUEUE
        delay, has_warned = 0.05, False
        while True:
            try:
                status = self._report(outcome)
                if status != "busy":
                    break
            except Unavailable as error:
                if not has_warned:
                    execution.warn("cannot record a job's outcome; retrying", error)
                has_warned = True
            except WorkerError as error:
                self._on_error(error)
                return
            if abandoned.wait(delay * random.uniform(0.5, 1)):
                return
            delay = min(delay * 2, _RETRY_INTERVAL)
        # Before the lease ends, `lost` means that an earlier request or an ack in SQL ended the job.
        has_expired = time.monotonic() >= self._renewed_at + self._length and not execution.control.acked
        if (status == "cancelled" or (status == "lost" and has_expired)) and not execution.control.cancelled:
            execution.warn("job finished after losing its lease; its outcome was not recorded", status)

    def _report(self, outcome: Outcome) -> str:
        job = self._execution.fields
        item = {"token": job["token"], **outcome.fields}
        extras: dict[str, object] = {"reason": outcome.reason} if outcome.reason else {}
        if outcome.resets_lost_count and job["lost_count"] > 0:
            extras["reset_lost_count"] = True
        if extras:
            # An older relay rejects these fields. Any other cause of a rejection also fails the next request.
            with suppress(WorkerError):
                return self._api.report(outcome.action, item | extras)
        return self._api.report(outcome.action, item)

    def _renew_until(self, event: threading.Event, timeout: float) -> bool:
        deadline = time.monotonic() + timeout
        while not event.wait(max(0, min(self._heartbeat_at, deadline) - time.monotonic())):
            if time.monotonic() >= deadline:
                return False
            self._heartbeat()
        return True

    def _heartbeat(self) -> None:
        sent_at, expires_at, status = time.monotonic(), self._renewed_at + self._length, None
        # After this process was suspended, the lease may have expired without being swept. Try once more.
        timeout = min(max(expires_at - sent_at, _RETRY_INTERVAL), REQUEST_TIMEOUT)
        try:
            status = self._api.report("heartbeat", {"token": self._execution.fields["token"]}, timeout)
        except Unavailable:
            pass
        except WorkerError as error:
            self._on_error(error)
        interval = self._length / 3
        self._heartbeat_at = sent_at + (interval if status == "ok" else min(interval, _RETRY_INTERVAL))
        if status in ("ok", "busy"):
            self._renewed_at = sent_at
        elif self._execution.control.acked:
            pass
        elif status == "cancelled":
            self._cancel("an operator cancelled, changed or deleted the job")
        elif status:
            self._cancel("the lease expired, or the job was acked with SQL")
        elif time.monotonic() >= expires_at:
            self._cancel("no heartbeat was recorded for the length of the lease")

    def _cancel(self, cause: str, *, is_failure: bool = False) -> None:
        if self._execution.cancel(nack(cause) if is_failure else REQUEUE):
            self._execution.warn("stopping a job", cause)
