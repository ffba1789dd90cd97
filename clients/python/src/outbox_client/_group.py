"""Runs the handlers of several queues in one process. `Worker` and job definitions are built on this."""

import asyncio
import os
import secrets
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import nullcontext
from datetime import timedelta

from . import _validate as validate
from ._connection import Address, Relay
from ._engine_options import Database, EngineOptions
from ._handler import Handler, Middleware
from ._runner import Runner
from ._settings import Settings
from ._signals import WAKE_INTERVAL, on_stop_signal

_MAX_WAIT = 24 * validate.DAY
_MAX_CONCURRENCY = 1000


class WorkerGroup:
    """`handlers` has a mapping of job types for each queue. `concurrency` is the limit per queue."""

    def __init__(
        self,
        handlers: Mapping[str, Mapping[str, Handler]],
        middleware: Sequence[Middleware],
        *,
        url: str | None = None,
        token: str | None = None,
        database: Database | None = None,
        schema: str | None = None,
        config: Mapping[str, object] | None = None,
        engine: str | os.PathLike[str] | None = None,
        application: str | None = None,
        schedule_queues: list[str] | None = None,
        writers: Mapping[str, str] | None = None,
        concurrency: int | Mapping[str, int] = 1,
        name: str | None = None,
        lease: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        grace: float | timedelta = 10,
        once: bool = False,
        metrics: str | None = None,
        snoozes_unknown_types: bool = False,
        fallback: Callable[[str, str], Handler | None] | None = None,
    ) -> None:
        if url is not None:
            _reject(
                "with url, because a shared relay has its own configuration",
                database=database,
                config=config,
                engine=engine,
                metrics=metrics,
            )
            relay, options = Relay(Address(url), token), None
        elif database is not None:
            _reject("with database, because the worker generates a token for its engine", token=token)
            relay = Relay(None, secrets.token_urlsafe(32))
            options = EngineOptions(
                database, schema, config, engine, application, metrics, once, schedule_queues, writers
            )
        else:
            raise ValueError("database: is missing; pass your database's URL, or a shared relay's as url")
        self._settings = Settings(
            handlers=handlers,
            fallback=fallback,
            snoozes_unknown_types=snoozes_unknown_types,
            middleware=middleware,
            schema=validate.optional_text("schema", schema, 63),
            name=validate.optional_text("name", name, 128) or f"{socket.gethostname()[:64]}-{os.getpid()}",
            concurrency=(
                {queue: _concurrency(value) for queue, value in concurrency.items()}
                if isinstance(concurrency, Mapping)
                else _concurrency(concurrency)
            ),
            lease=None if lease is None else validate.seconds("lease", lease, 1, 43200),
            timeout=None if timeout is None else validate.seconds("timeout", timeout, 0.001, _MAX_WAIT),
            grace=validate.seconds("grace", grace, 0, _MAX_WAIT),
            once=once,
        )
        self._runner = Runner(self._settings, relay, options)
        self._has_started = self._owns_loop = False

    def run(self, *, handle_signals: bool = True) -> None:
        """Runs jobs until `stop` is called or the process receives SIGINT or SIGTERM.

        A second signal ends the process immediately. Raises `WorkerError` if the worker cannot start or
        continue, or if an outcome could not be recorded.
        """
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            raise RuntimeError("Worker.run would block the running event loop; await Worker.run_async")
        self._owns_loop = True
        asyncio.run(self.run_async(handle_signals=handle_signals))

    async def run_async(self, *, handle_signals: bool = True) -> None:
        """Like `run`, but async handlers use the current event loop. Cancelling it calls `stop` and waits.

        Signal handlers that your application or its server has installed are still called.
        """
        self._check_handlers()
        if self._has_started:
            raise RuntimeError("a worker can run only once; create another Worker")
        self._has_started = True
        loop = asyncio.get_running_loop()
        result: Future[None] = Future()
        stopped = asyncio.wrap_future(result)

        def run() -> None:
            try:
                self._runner.run(loop)
            except BaseException as error:
                result.set_exception(error)
            else:
                result.set_result(None)

        async def wait_until_stopped() -> None:
            # Cancelling `asyncio.wait` does not cancel the future.
            while not stopped.done():
                await asyncio.wait([stopped], timeout=WAKE_INTERVAL if handle_signals else None)
            stopped.result()

        with on_stop_signal(self.stop, has_host=not self._owns_loop) if handle_signals else nullcontext():
            threading.Thread(target=run, name="outbox_worker", daemon=True).start()
            try:
                await wait_until_stopped()
            except asyncio.CancelledError:
                self.stop()
                await wait_until_stopped()
                raise

    def stop(self) -> None:
        """Begins a graceful shutdown and returns immediately. You can call it from any thread."""
        self._runner.stop()

    def _check_handlers(self) -> None:
        if not self._settings.handlers:
            raise RuntimeError("the worker has no queues; define a job, or name a queue")


def _concurrency(value: object) -> int:
    return validate.integer("concurrency", value, 1, _MAX_CONCURRENCY)


def _reject(reason: str, **options: object) -> None:
    for name, value in options.items():
        if value is not None:
            raise ValueError(f"{name}: cannot be used {reason}; remove one of them")
