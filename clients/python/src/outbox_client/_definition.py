"""A job type with its handler, the type of its payload and its default options."""

from __future__ import annotations

import inspect
import typing
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cached_property, update_wrapper
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Generic, TypeVar
from uuid import UUID

from . import _codec as codec
from . import _validate as validate
from ._drivers import execute, execute_async
from ._enqueue import CommonOptions
from ._event import KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE, insert_event, insert_job
from ._job import Job
from ._statement import Statement

if TYPE_CHECKING:
    from typing_extensions import Unpack

Payload = TypeVar("Payload")
Result = TypeVar("Result")


class DefinitionOptions(CommonOptions, total=False):
    key: tuple[str, str | int | UUID] | None
    unique_key: str | int | UUID | None


class JobDefinition(Generic[Payload, Result]):
    """What `Outbox.job` turns a function into. Only that decorator creates these objects."""

    queue: str
    type: str

    def __init__(
        self,
        function: Callable[..., Result],
        queue: str,
        job_type: str,
        defaults: CommonOptions,
        schema: Callable[[], str | None],
    ) -> None:
        update_wrapper(self, function, updated=())
        self.queue, self.type = queue, job_type
        self._function, self._defaults, self._schema = function, defaults, schema
        self._takes_job = takes_job(function, ["payload"])
        # A class that is defined further down in the module can only be resolved later.
        with suppress(TypeError):
            _ = self._payload_type

    def __repr__(self) -> str:
        return f"JobDefinition(queue={self.queue!r}, type={self.type!r})"

    def __call__(self, payload: Payload, job: Job | None = None, /) -> Result:
        """Calls the handler directly. In a unit test, you can omit `job`."""
        if not self._takes_job:
            return self._function(payload)
        if job is None:
            data = codec.encode(payload, self._payload_type)
            job = Job.for_test(data, queue=self.queue, event_type=self.type)
        return self._function(payload, job)

    def enqueue(self, conn: object, payload: Payload, **options: Unpack[DefinitionOptions]) -> str | None:
        """Inserts the job in the transaction of `conn`, without committing.

        The options are `run_at`, `delay`, `key`, `unique_key`, `idempotency_key`, `priority`, `max_retries`
        and `headers`.

        Returns the job's id, or `None` if a job with the same queue and `idempotency_key` exists.
        An invalid argument raises `TypeError` or `ValueError`, and leaves the transaction usable.
        """
        job_id, statement = self._insert(payload, options)
        return job_id if execute(conn, statement) else None

    async def enqueue_async(
        self, conn: object, payload: Payload, **options: Unpack[DefinitionOptions]
    ) -> str | None:
        """Like `enqueue`, for an async connection or session."""
        job_id, statement = self._insert(payload, options)
        return job_id if await execute_async(conn, statement) else None

    def _handle(self, job: Job) -> Result:
        # Another deployment may be able to decode the payload, so a failure is not permanent.
        return self(codec.decode(job.payload, self._payload_type), job)

    def _insert(self, payload: Payload, options: DefinitionOptions) -> tuple[str, Statement]:
        validate.known_options(options, DefinitionOptions.__annotations__)
        key, unique_key = options.pop("key", None), options.pop("unique_key", None)
        merged: dict[str, Any] = {**self._defaults, **options, "schema": self._schema()}
        data = codec.encode(payload, self._payload_type)
        if key is None:
            return insert_job(self.queue, self.type, data, unique_key=unique_key, **merged)
        if unique_key is not None:
            raise ValueError("unique_key: cannot be combined with key; pass only one of them")
        return insert_event(*_ordering_key(key), data, queue=self.queue, event_type=self.type, **merged)

    @cached_property
    def _payload_type(self) -> Any:
        parameter = next(iter(inspect.signature(self._function).parameters.values()))
        if parameter.annotation is parameter.empty:
            return Any
        # The other annotations may use names that only a type checker imports.
        holder = SimpleNamespace(__annotations__={"payload": parameter.annotation})
        namespace = getattr(inspect.unwrap(self._function), "__globals__", {})
        try:
            annotation = typing.get_type_hints(holder, namespace)["payload"]
        except NameError as error:
            raise TypeError(
                f"{self.type}: cannot resolve the payload's annotation: {error}; "
                "define or import it at module level"
            ) from None
        if annotation is Job:
            raise TypeError(f"{self.type}: the first parameter receives the payload; put the Job after it")
        return annotation


def takes_job(function: Callable[..., object], leading: list[str]) -> bool:
    """Checks that a handler accepts the `leading` arguments, and returns whether it also accepts the job."""
    signature = inspect.signature(function)
    for arguments in ([*leading, "job"], leading):
        with suppress(TypeError):
            signature.bind(*arguments)
            return arguments is not leading
    raise TypeError(
        f"{getattr(function, '__name__', 'handler')}: must have the parameters ({', '.join(leading)}) or "
        f"({', '.join([*leading, 'job'])}); pass several values as the fields of a dataclass"
    )


def preserve_async(function: object, handle: Callable[[Job], object]) -> Callable[[Job], object]:
    """If `function` is async, makes `handle` async too, so that the worker needs no thread to call it."""

    async def handle_async(job: Job) -> object:
        return await typing.cast("Awaitable[object]", handle(job))

    return handle_async if inspect.iscoroutinefunction(function) else handle


def _ordering_key(key: object) -> tuple[str, str]:
    if not isinstance(key, tuple | list) or len(key) != 2:
        raise TypeError(
            'key: must be a type and an id, such as ("Order", 7); or did you mean idempotency_key?'
        )
    if key[0] == KEYLESS_JOB_TYPE:
        raise ValueError(f"key: the type {KEYLESS_JOB_TYPE} is reserved for jobs without a key; use another")
    if key[0] == UNIQUE_JOB_TYPE:
        raise ValueError(f"key: the type {UNIQUE_JOB_TYPE} is reserved; use another, or pass unique_key")
    return validate.text("key", key[0], 255), validate.identifier("key", key[1], 1024)
