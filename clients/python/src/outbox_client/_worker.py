"""The public interface of a worker."""

import asyncio
import os
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext
from datetime import timedelta
from queue import SimpleQueue
from typing import TypeVar

from . import _validate as validate
from ._api import Api
from ._execution import Handler
from ._runner import Runner, Settings
from ._signals import on_stop_signal

H = TypeVar("H", bound=Handler)

_MAX_WAIT = 24 * validate.DAY


class Worker:
    """Runs the jobs of one queue, which it claims from the worker API of `outbox run` at `url`.

    `token` is the API's bearer token, and `name` is the name that operators see. `lease` overrides the
    queue's lease. `timeout` limits each run of a job. `grace` is how long jobs may continue after a shutdown
    begins. Durations are seconds or timedeltas.
    """

    def __init__(
        self,
        url: str,
        queue: str,
        *,
        token: str | None = None,
        concurrency: int = 1,
        name: str | None = None,
        lease: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        grace: float | timedelta = 10,
    ) -> None:
        self._api = Api(url, token)
        self._settings = Settings(
            queue=validate.text("queue", queue, 128),
            name=validate.optional_text("name", name, 128) or f"{socket.gethostname()[:64]}-{os.getpid()}",
            concurrency=validate.integer("concurrency", concurrency, 1, 1000),
            lease=None if lease is None else validate.seconds("lease", lease, 1, 43200),
            timeout=None if timeout is None else validate.seconds("timeout", timeout, 0.001, _MAX_WAIT),
            grace=validate.seconds("grace", grace, 0, _MAX_WAIT),
        )
        self._handlers: dict[str, Handler] = {}
        # Unlike an Event, a SimpleQueue is safe to use in a signal handler.
        self._stops: SimpleQueue[None] = SimpleQueue()
        self._has_started = False

    def handler(self, job_type: str) -> Callable[[H], H]:
        """Returns a decorator that registers a function or async function for the jobs of this type."""
        job_type = validate.text("job_type", job_type, 255)

        def register(function: H) -> H:
            if job_type in self._handlers:
                raise ValueError(f"job type {job_type!r} already has a handler; register each type once")
            self._handlers[job_type] = function
            return function

        return register

    def run(self, *, handle_signals: bool = True) -> None:
        """Runs jobs until `stop` is called or the process receives SIGINT or SIGTERM.

        Raises `WorkerError` if the relay rejects the worker, or if an outcome could not be recorded.
        """
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            raise RuntimeError("Worker.run would block the running event loop; await Worker.run_async")
        asyncio.run(self.run_async(handle_signals=handle_signals))

    async def run_async(self, *, handle_signals: bool = True) -> None:
        """Like `run`, but async handlers use the current event loop. Cancelling it calls `stop` and waits."""
        if not self._handlers:
            raise RuntimeError("the worker has no handlers; register one with Worker.handler")
        if self._has_started:
            raise RuntimeError("a worker can run only once; create another Worker")
        self._has_started = True
        loop = asyncio.get_running_loop()
        result: Future[None] = Future()

        def run() -> None:
            try:
                Runner(self._api, self._settings, self._handlers, self._stops).run(loop)
            except BaseException as error:
                result.set_exception(error)
            else:
                result.set_result(None)

        with on_stop_signal(self.stop) if handle_signals else nullcontext():
            threading.Thread(target=run, name="outbox_worker", daemon=True).start()
            stopped = asyncio.wrap_future(result)
            try:
                await asyncio.shield(stopped)
            except asyncio.CancelledError:
                self.stop()
                await asyncio.shield(stopped)
                raise

    def stop(self) -> None:
        """Begins a graceful shutdown and returns immediately. You can call it from any thread."""
        self._stops.put(None)
