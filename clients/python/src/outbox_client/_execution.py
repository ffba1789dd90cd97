"""Runs the handler of one job, and turns its result into an outcome."""

import asyncio
import inspect
import logging
import math
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

from ._job import Job, JobControl, Permanent, Snooze
from ._outcome import ACK, Outcome, describe, nack, snooze, with_traceback

Handler = Callable[[Job], object]

log = logging.getLogger("outbox_client")

_ACK_NOT_COMMITTED = "the handler returned, but its ack was not committed; commit after acking the job"


class Execution:
    def __init__(self, fields: dict[str, Any], loop: asyncio.AbstractEventLoop, requested_at: float) -> None:
        self.fields = fields
        # The response may be old if this process was suspended. Older relays do not send the offset.
        offset: float = fields.get("lease_offset_seconds", math.inf)
        self.leased_at = min(requested_at + offset, time.monotonic())
        self.control = JobControl()
        # Set by whichever happens first: the handler ends, or the job is cancelled.
        self.outcome: Outcome | None = None
        self.ended = threading.Event()
        # Set when the job is cancelled or the handler ends.
        self.changed = threading.Event()
        self._loop = loop
        self._lock = threading.Lock()
        self._task: asyncio.Task[None] | None = None

    def run(self, handlers: Mapping[str, Handler]) -> None:
        """Calls the handler on this thread. If it returns an awaitable, that continues on the event loop."""
        job_type = self.fields["event_type"]
        try:
            # Another version of the worker may be able to run these jobs, so the failures are not permanent.
            if job_type not in handlers:
                raise LookupError(f"no handler for job type {job_type!r}; register one with Worker.handler")
            if "payload_error" in self.fields:
                raise ValueError(f"cannot decode the payload: {self.fields['payload_error']}")
            result = None if self.control.cancelled else handlers[job_type](Job(self.fields, self.control))
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError("the handler is a generator, so its code did not run; remove the yield")
            if inspect.isawaitable(result):
                asyncio.run_coroutine_threadsafe(self._await(result), self._loop)
                return
        except BaseException as error:
            self._fail(error)
        else:
            self._succeed()

    def cancel(self, outcome: Outcome) -> bool:
        """Tells the handler to stop. Returns false if the job already has an outcome."""
        with self._lock:
            if self.outcome:
                return False
            self.outcome, self.control.cancelled = outcome, True
        self.changed.set()
        if self._task:
            with suppress(RuntimeError):  # The loop has been closed.
                self._loop.call_soon_threadsafe(self._task.cancel)
        return True

    def warn(self, message: str, cause: object, error: BaseException | None = None) -> None:
        job_id, job_type = self.fields["id"], self.fields["event_type"]
        log.warning(message + ": id=%s type=%r cause=%r", job_id, job_type, str(cause), exc_info=error)

    async def _await(self, result: Awaitable[object]) -> None:
        self._task = asyncio.current_task()
        try:
            if not self.control.cancelled:
                await result
            elif inspect.iscoroutine(result):
                result.close()
        except BaseException as error:
            self._fail(error)
        else:
            self._succeed()

    def _succeed(self) -> None:
        # Only the database knows whether the ack was committed. If it was, the nack has no effect.
        self.end(nack(_ACK_NOT_COMMITTED) if self.control.ack_attempted else ACK)

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, Snooze):
            self.end(snooze(error.seconds, resets_lost_count=True, reason=error.reason))
            return
        text, is_permanent = describe(error), isinstance(error, Permanent)
        if not self.control.cancelled:
            self.warn("job failed", text[:1000], None if is_permanent else error)
        text = text.removeprefix(f"{Permanent.__module__}.Permanent: ")
        if not is_permanent or error.__cause__:
            text = with_traceback(text, error)
        self.end(nack(text, permanent=is_permanent))

    def end(self, outcome: Outcome) -> None:
        with self._lock:
            self.outcome = self.outcome or outcome
        self.ended.set()
        self.changed.set()
