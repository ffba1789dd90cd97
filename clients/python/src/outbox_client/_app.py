"""An application's job definitions, and the worker that runs them."""

import json
import os
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Literal, Unpack, cast

from . import _codec as codec
from . import _validate as validate
from ._definition import JobDecorator, JobDefinition, preserve_async
from ._engine_options import Database
from ._enqueue import CommonOptions
from ._group import WorkerGroup
from ._handler import Handler, Middleware, check_middleware
from ._job import Job
from ._policy import QueuePolicy, queue_table
from ._signature import takes_job


@dataclass(frozen=True)
class Connection:
    database: Database | None = field(repr=False)
    url: str | None
    token: str | None = field(repr=False)
    schema: str | None
    config: Mapping[str, Any] | None = field(repr=False)
    engine: str | os.PathLike[str] | None
    # The relay's URLs of the sources to which the application enqueues, by a name for errors.
    writers: Mapping[str, str] | None = field(default=None, repr=False)


class Outbox:
    """Holds an application's jobs, schedules and queue policies. Creating it connects to nothing.

    To run jobs, pass either `database`, for a private engine, or the `url` and `token` of a shared relay.
    `schema` is the PostgreSQL schema of the tables. `config` has further tables of outbox.toml, and `engine`
    is the path of the binary. `name` identifies the application's schedules, and defaults to the module that
    creates this object.

    If `config` has `store.url`, then `database` is a source. A MySQL or MariaDB database is always one.
    """

    def __init__(
        self,
        *,
        database: str | os.PathLike[str] | None = None,
        url: str | None = None,
        token: str | None = None,
        schema: str | None = None,
        config: Mapping[str, Any] | None = None,
        engine: str | os.PathLike[str] | None = None,
        name: str | None = None,
    ) -> None:
        if database is not None and url is not None:
            raise ValueError("database: cannot be combined with url; pass only one of them")
        schema = validate.optional_text("schema", schema, 63)
        self._settings = Connection(database, url, token, schema, config, engine)
        self._name = validate.optional_text("name", name, 255) or _module_name(sys._getframe(1).f_globals)
        self._handlers: dict[str, dict[str, Handler]] = {}
        self._definitions: list[JobDefinition[Any, Any]] = []
        self._middleware: list[Middleware] = []
        self._policies: dict[str, dict[str, object]] = {}
        self._schedules: dict[str, dict[str, object]] = {}

    def queue(self, name: str, **policy: Unpack[QueuePolicy]) -> None:
        """Declares a queue's policy, which replaces the whole stored policy when a worker starts.

        The settings are those of a queue in outbox.toml. Durations can also be seconds or timedeltas.
        Without any setting, the queue keeps its stored policy.
        """
        name = validate.text("name", name, 128)
        if name in self._policies:
            raise ValueError(f"name: the queue {name!r} already has a policy; declare it once")
        self._policies[name] = queue_table(policy)

    def job(
        self,
        *,
        queue: str,
        type: str | None = None,
        max_retries: int | None = None,
        priority: int = 0,
        timeout: float | timedelta | None = None,
    ) -> JobDecorator:
        """Returns a decorator for a plain or async function that may take the payload, the `Job`, or both.

        The payload is converted according to its annotation, and the return value is stored as the result.
        `type` defaults to the function's name. Stored jobs refer to it, so keep it after a rename.
        """
        defaults: CommonOptions = {
            "max_retries": _max_retries(max_retries),
            "priority": validate.integer("priority", priority, -32768, 32767),
        }

        def define[Result](function: Callable[..., Result]) -> JobDefinition[Any, Result]:
            job_type = _job_type("type", type, function)
            definition: JobDefinition[Any, Result] = JobDefinition(
                function, queue, job_type, defaults, lambda: self._connection().schema
            )
            self._add(queue, job_type, preserve_async(function, definition._handle), timeout)
            self._definitions.append(definition)
            return definition

        return cast(JobDecorator, define)

    def cron[CronHandler: Callable[[], object] | Callable[[Job], object]](
        self,
        expression: str,
        *,
        queue: str,
        timezone: str = "UTC",
        name: str | None = None,
        missed: Literal["latest", "all", "skip"] = "latest",
        overlap: Literal["allow", "skip"] = "allow",
        max_retries: int | None = None,
        timeout: float | timedelta | None = None,
    ) -> Callable[[CronHandler], CronHandler]:
        """Returns a decorator for a function that runs as a job at recurring times. It may take the `Job`.

        `name` defaults to the function's name. It is the job's type, and must be unique in the database.
        """
        schedule: dict[str, object] = {
            "cron": validate.text("expression", expression, 1024),
            "queue": validate.text("queue", queue, 128),
            "timezone": validate.text("timezone", timezone, 255),
            "missed": missed,
            "overlap": overlap,
        }
        if max_retries is not None:
            schedule["max_retries"] = _max_retries(max_retries)

        def define(function: CronHandler) -> CronHandler:
            job_type = _job_type("name", name, function)
            if job_type in self._schedules:
                raise ValueError(f"name: there is already a schedule {job_type!r}; pass another name")
            call: Callable[..., object] = function
            handle = call if takes_job(function, []) else lambda _: call()
            self._add(queue, job_type, preserve_async(function, handle), timeout)
            self._schedules[job_type] = schedule
            return function

        return define

    def use[M: Middleware](self, middleware: M) -> M:
        """Wraps each job in the context manager that `middleware(job)` returns. The first is outermost."""
        check_middleware(middleware)
        self._middleware.append(middleware)
        return middleware

    def run(
        self,
        *,
        queues: Iterable[str] | None = None,
        concurrency: int | Mapping[str, int] = 1,
        grace: float | timedelta = 10,
        once: bool = False,
        metrics: str | None = None,
    ) -> None:
        """Runs the jobs and schedules of `queues`, or of all queues, until SIGINT or SIGTERM.

        `concurrency` is the number of jobs that run at once in each queue. `grace` is how long jobs may
        continue after a shutdown begins. With `once`, the worker stops when no due job or event is left.
        `metrics` is an address, such as "127.0.0.1:9467", at which the engine serves /metrics, /livez and
        /readyz. Raises `WorkerError` if the worker cannot continue.
        """
        self._worker(queues, concurrency=concurrency, grace=grace, once=once, metrics=metrics).run()

    async def run_async(
        self,
        *,
        queues: Iterable[str] | None = None,
        concurrency: int | Mapping[str, int] = 1,
        grace: float | timedelta = 10,
        once: bool = False,
        metrics: str | None = None,
        handle_signals: bool = True,
    ) -> None:
        """Like `run`, but async handlers use the current event loop. Cancel it for a graceful shutdown."""
        worker = self._worker(queues, concurrency=concurrency, grace=grace, once=once, metrics=metrics)
        await worker.run_async(handle_signals=handle_signals)

    def _connection(self) -> Connection:
        """A framework overrides this to read its own settings as late as possible."""
        return self._settings

    def _import_jobs(self) -> None:
        """A framework overrides this to import the modules that define jobs."""

    def _default_tenant(self, conn: object) -> str | None:
        """A framework overrides this to tell `drain` whose database `conn` is."""
        return None

    def _fallback(self, queue: str, job_type: str) -> Handler | None:
        """A framework overrides this to find handlers that were not registered."""
        return None

    def _add(
        self,
        queue: str,
        job_type: str,
        function: Callable[[Job], object],
        timeout: float | timedelta | None = None,
    ) -> None:
        seconds = None if timeout is None else validate.seconds("timeout", timeout, 0.001, 24 * validate.DAY)
        handlers = self._handlers.setdefault(validate.text("queue", queue, 128), {})
        if job_type in handlers:
            raise ValueError(f"the queue {queue!r} already has a job type {job_type!r}; rename one of them")
        handlers[job_type] = Handler(function, seconds, encode_result)

    def _select_queues(self, queues: Iterable[str] | None) -> list[str]:
        if not self._handlers:
            raise ValueError("the application has no jobs; import the modules that define them")
        selected = [queues] if isinstance(queues, str) else list(self._handlers if queues is None else queues)
        for queue in [*selected, *self._policies]:
            if queue not in self._handlers:
                raise ValueError(
                    f"the queue {queue!r} has no jobs; import the module that defines them, "
                    f"or use one of these queues: {', '.join(self._handlers)}"
                )
        if not selected:
            raise ValueError("queues: must not be empty; omit it to run all queues")
        return selected

    def _schedule_queues(self, selected: list[str]) -> list[str] | None:
        """Returns the queues that only schedules use, or `None` if a schedule is left to other workers."""
        counts = Counter(str(table["queue"]) for table in self._schedules.values())
        if counts.keys() - selected:
            return None
        return [queue for queue, count in counts.items() if count == len(self._handlers[queue])]

    def _worker(self, queues: Iterable[str] | None, **options: Any) -> WorkerGroup:
        selected, connection = self._select_queues(queues), self._connection()
        for definition in self._definitions:
            # An invalid annotation stops the worker now, instead of failing every job.
            _ = definition._payload_type
        tables = {
            "queues": {name: table for name, table in self._policies.items() if name in selected},
            "schedules": {
                name: table for name, table in self._schedules.items() if table["queue"] in selected
            },
        }
        if connection.url is None and connection.database is None:
            raise ValueError("database: is not set; pass database, or a shared relay's url, to Outbox")
        if connection.url is not None and any(tables.values()):
            raise ValueError(
                "url: a shared relay cannot take the policies and schedules of app.queue and app.cron; "
                "move them to the relay's configuration, or pass database instead of url"
            )
        return WorkerGroup(
            {queue: self._handlers[queue] for queue in selected},
            self._middleware,
            url=connection.url,
            token=connection.token,
            database=connection.database,
            schema=connection.schema,
            config=connection.config if connection.url else _merge(connection.config or {}, tables),
            engine=connection.engine,
            writers=connection.writers,
            application=self._name,
            schedule_queues=self._schedule_queues(selected),
            snoozes_unknown_types=True,
            fallback=self._fallback,
            **options,
        )


def encode_result(result: object) -> str:
    return json.dumps(codec.encode(result, field="result"), ensure_ascii=False, separators=(",", ":"))


def _merge(config: Mapping[str, Any], tables: Mapping[str, Mapping[str, object]]) -> dict[str, Any]:
    merged = dict(config)
    for section, declared in tables.items():
        given = config.get(section, {})
        if repeated := sorted(declared.keys() & given.keys()):
            raise ValueError(f"config: {section}.{repeated[0]} is also declared in code; remove one of them")
        merged[section] = {**given, **declared}
    return merged


def _max_retries(value: int | None) -> int | None:
    return None if value is None else validate.integer("max_retries", value, 0, 2**31 - 1)


def _job_type(option: str, value: str | None, function: object) -> str:
    return validate.text(option, getattr(function, "__name__", None) if value is None else value, 255)


def _module_name(namespace: Mapping[str, Any]) -> str:
    """Returns the same name whether the module is imported or run as a program."""
    spec = namespace.get("__spec__")
    return str(spec.name) if spec else Path(namespace.get("__file__", "python")).stem
