"""Runs the handlers of one queue on threads or on the event loop, and turns their results into outcomes."""

import asyncio
import contextvars
import inspect
import random
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from datetime import UTC, datetime, timedelta
from functools import partial
from queue import SimpleQueue

from . import _django_connections as django
from ._claimed import ClaimedJob
from ._handler import Handler, call, call_async
from ._job import Job, Snooze
from ._outcome import ACKED_IN_SQL, INTERRUPTED, MAX_ERROR_BYTES, ack, describe, failure, snooze
from ._receipt import not_stored, to_receipt
from ._settings import Settings

# A job of an unknown type waits for a deployment to finish until it is this old.
_MAX_UNKNOWN_TYPE_AGE = timedelta(hours=1)

# The minimum seconds between a queue's warnings about such jobs.
_UNKNOWN_TYPE_WARNING_INTERVAL = 60.0


class Executor:
    def __init__(
        self, queue: str, settings: Settings, loop: asyncio.AbstractEventLoop, is_stopping: Callable[[], bool]
    ) -> None:
        self._queue, self._settings, self._loop, self._is_stopping = queue, settings, loop, is_stopping
        self._handlers = settings.handlers[queue]
        # Threads are reused, so that thread-local database connections are reused too.
        self._threads = 0
        self._threads_lock = threading.Lock()
        self._ready: SimpleQueue[ClaimedJob | None] = SimpleQueue()
        self._unknown_type_warning_at = 0.0

    def submit(self, jobs: list[ClaimedJob], used_slots: int) -> None:
        on_loop = []
        for job in jobs:
            handler = self._handlers.get(job.fields["event_type"])
            if handler and handler.is_async:
                job.queue_on_loop()
                on_loop.append((job, handler))
                continue
            if self._threads < used_slots:
                self._add_threads(used_slots)
            self._ready.put(job)
        if on_loop:
            self._loop.call_soon_threadsafe(self._create_tasks, on_loop)

    def close(self) -> None:
        for _ in range(self._threads):
            self._ready.put(None)

    def _add_threads(self, total: int) -> None:
        def serve() -> None:
            while job := self._ready.get():
                self._run_on_thread(job)

        # The claimer and the reporter both submit jobs.
        with self._threads_lock:
            while self._threads < total:
                # As a daemon, a handler that never returns cannot keep the process alive.
                threading.Thread(target=serve, name="outbox_handler", daemon=True).start()
                self._threads += 1

    def _run_on_thread(self, claimed: ClaimedJob) -> None:
        try:
            job = self._decode(claimed)
            handler = self._handlers.get(job.event_type) or self._find_handler(job)
            if not handler:
                self._snooze_unknown_type(claimed, job.event_type)
                return
            timeout = handler.timeout or self._settings.timeout
            if not claimed.start(timeout):
                return
            django.before_job()
            # Threads are reused, but context variables, such as Django's language, must not reach later jobs.
            wait = partial(self._wait, claimed, timeout)
            result = contextvars.copy_context().run(call, handler, job, self._settings.middleware, wait)
            django.require_no_transaction()
        except BaseException as error:
            self._fail(claimed, error)
        else:
            _succeed(claimed, handler, result)
        django.after_job()

    def _snooze_unknown_type(self, job: ClaimedJob, job_type: str) -> None:
        with self._threads_lock:
            if is_warning_due := time.monotonic() >= self._unknown_type_warning_at:
                self._unknown_type_warning_at = time.monotonic() + _UNKNOWN_TYPE_WARNING_INTERVAL
        if is_warning_due:
            job.warn("snoozing a job of an unknown type", "no module that the worker imports defines the job")
        # `outbox why` recognizes the start of this reason.
        job.end(snooze(random.uniform(5, 15), reason=f"no handler for job type {job_type!r}"))

    def _decode(self, job: ClaimedJob) -> Job:
        if "payload_error" in job.fields:
            raise ValueError(f"cannot decode the payload: {job.fields['payload_error']}")
        job.control.schema = self._settings.schema
        return Job(job.fields, job.control)

    def _find_handler(self, job: Job) -> Handler | None:
        """Returns `None` if the job should wait for a worker that has its handler."""
        settings = self._settings
        if handler := settings.fallback and settings.fallback(self._queue, job.event_type):
            return handler
        if not settings.snoozes_unknown_types:
            fix = "register one with Worker.handler"
        elif datetime.now(UTC) - job.created_at < _MAX_UNKNOWN_TYPE_AGE:
            return None
        else:
            fix = "define the job in a module that the worker imports"
        # Another version of the worker may be able to run the job, so the failure is not permanent.
        raise LookupError(f"no handler for job type {job.event_type!r}; {fix}")

    def _wait(self, claimed: ClaimedJob, timeout: float | None, awaitable: Awaitable[object]) -> object:
        """Runs an awaitable that a plain function has returned, such as the wrapper of an async function."""
        result: Future[object] = Future()

        async def run() -> None:
            claimed.task = asyncio.current_task()
            try:
                if not claimed.start(timeout):
                    raise asyncio.CancelledError
                async with django.own_thread():
                    value = await awaitable
            except BaseException as error:
                if inspect.iscoroutine(awaitable):
                    awaitable.close()
                result.set_exception(error)
            else:
                result.set_result(value)

        claimed.queue_on_loop()
        asyncio.run_coroutine_threadsafe(run(), self._loop)
        return result.result()

    def _create_tasks(self, jobs: list[tuple[ClaimedJob, Handler]]) -> None:
        for job, handler in jobs:
            job.task = self._loop.create_task(self._run_on_loop(job, handler))

    async def _run_on_loop(self, claimed: ClaimedJob, handler: Handler) -> None:
        try:
            if not claimed.start(handler.timeout or self._settings.timeout):
                return
            async with django.own_thread():
                result = await call_async(handler, self._decode(claimed), self._settings.middleware)
        except BaseException as error:
            self._fail(claimed, error)
        else:
            _succeed(claimed, handler, result)

    def _fail(self, job: ClaimedJob, error: BaseException) -> None:
        if isinstance(error, Snooze):
            job.end(snooze(error.seconds, resets_lost_count=True, reason=error.reason))
        elif isinstance(error, asyncio.CancelledError) and self._is_stopping():
            # An application that exits cancels all tasks. That is not the job's fault.
            job.end(INTERRUPTED)
        else:
            note = "; the job is completed anyway if its ack was committed" if job.control.acked else ""
            job.end(failure(error), lambda: job.log_failure(describe(error)[:MAX_ERROR_BYTES] + note, error))


def _succeed(job: ClaimedJob, handler: Handler, result: object) -> None:
    if job.control.ack_attempted:
        job.end(ACKED_IN_SQL)
        return
    receipt = to_receipt(result, handler.encode_result)
    loss = not_stored(receipt)
    job.end(ack(receipt), partial(job.warn, "cannot store a job's result", loss.cause) if loss else None)
