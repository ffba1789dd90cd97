"""The public interface of a worker for one queue."""

import os
from collections.abc import Callable, Mapping
from datetime import timedelta

from . import _validate as validate
from ._group import WorkerGroup
from ._handler import Handler, Middleware, check_middleware
from ._job import Job
from ._receipt import to_json


class Worker(WorkerGroup):
    """Runs the jobs of one queue.

    With `database`, a database's URL or a SQLite path, the worker starts a private relay, called its engine.
    `config` has the tables of outbox.toml, and `engine` is the path of the `outbox` binary. With `url`, the
    worker uses the worker API of `outbox run`, and `token` is the API's bearer token. `schema` is the
    PostgreSQL schema of the outbox tables, for the engine and for `Job.ack`. If `config` has `store.url`,
    then `database` is a source. A MySQL or MariaDB database is always one.

    `name` is the name that operators see. `lease` overrides the queue's lease. `timeout` limits each run of a
    job. `grace` is how long jobs may continue after a shutdown begins. Durations are seconds or timedeltas.
    `store_results` stores the handlers' return values as JSON. `once` and `metrics` are as in `Outbox.run`.
    """

    def __init__(
        self,
        url: str | None = None,
        queue: str | None = None,
        *,
        token: str | None = None,
        database: str | os.PathLike[str] | None = None,
        schema: str | None = None,
        config: Mapping[str, object] | None = None,
        engine: str | os.PathLike[str] | None = None,
        concurrency: int = 1,
        name: str | None = None,
        lease: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        grace: float | timedelta = 10,
        store_results: bool = False,
        once: bool = False,
        metrics: str | None = None,
    ) -> None:
        if queue is None:
            raise TypeError("queue: is missing; pass the name of the queue whose jobs the worker runs")
        self._handlers: dict[str, Handler] = {}
        self._middleware: list[Middleware] = []
        self._encode_result = to_json if store_results else None
        super().__init__(
            {validate.text("queue", queue, 128): self._handlers},
            self._middleware,
            url=url,
            token=token,
            database=database,
            schema=schema,
            config=config,
            engine=engine,
            concurrency=concurrency,
            name=name,
            lease=lease,
            timeout=timeout,
            grace=grace,
            once=once,
            metrics=metrics,
        )

    def handler[H: Callable[[Job], object]](self, job_type: str) -> Callable[[H], H]:
        """Returns a decorator that registers a function or async function for the jobs of this type."""
        job_type = validate.text("job_type", job_type, 255)

        def register(function: H) -> H:
            if job_type in self._handlers:
                raise ValueError(f"job type {job_type!r} already has a handler; register each type once")
            self._handlers[job_type] = Handler(function, encode_result=self._encode_result)
            return function

        return register

    def use[M: Middleware](self, middleware: M) -> M:
        """Adds a function that takes a job and returns a context manager, inside which the handler runs.

        It wraps plain and async handlers. The first middleware that you add is the outermost.
        """
        check_middleware(middleware)
        self._middleware.append(middleware)
        return middleware

    def _check_handlers(self) -> None:
        if not self._handlers:
            raise RuntimeError("the worker has no handlers; register one with Worker.handler")
