"""A job type with its handler, the type of its payload and its default options."""

import inspect
import typing
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import cached_property, update_wrapper
from types import NoneType
from typing import TYPE_CHECKING, Any, Protocol, Unpack, overload
from uuid import UUID

from . import _codec as codec
from . import _signature as signature
from . import _unset_header as unset_header
from . import _validate as validate
from ._codec_pydantic import is_same
from ._drivers import dialect, dialect_async
from ._enqueue import CommonOptions, SharedOptions
from ._event import KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE, Event, Insert, insert_event, insert_job
from ._insert import insert_all, insert_one
from ._job import Job
from ._payload_tree import classes, is_model, without_root
from ._payload_type import PayloadType
from ._session import AsyncSession, BlockingSession, run_blocking

# Differs from None, which is a payload.
_OMITTED: Any = object()

# A type checker takes a handler's only parameter for the payload, even if it is the Job.
type _WithoutPayload[Result] = JobDefinition[None, Result] | JobDefinition[Job, Result]


class BatchOptions(SharedOptions, total=False):
    key: tuple[str, str | int | UUID] | None


class DefinitionOptions(BatchOptions, CommonOptions, total=False):
    unique_key: str | int | UUID | None


class JobDefinition[Payload, Result]:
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
        self._payload = signature.payload_parameter(function)
        self._has_default = self._payload is not None and self._payload.default is not self._payload.empty
        self._default: Any = self._payload.default if self._payload and self._has_default else None
        self._takes_job = signature.takes_job(function, ["payload"] if self._payload else [])
        # A class that is defined further down in the module can only be resolved later.
        with suppress(TypeError):
            _ = self._payload_type

    def __repr__(self) -> str:
        return f"JobDefinition(queue={self.queue!r}, type={self.type!r})"

    @overload
    def __call__(self, payload: Payload, job: Job | None = None, /) -> Result: ...
    @overload
    def __call__(self: _WithoutPayload[Result], /) -> Result: ...
    def __call__(self, payload: Any = _OMITTED, job: Job | None = None, /) -> Result:
        """Calls the handler directly. In a unit test, you can omit `job`."""
        is_omitted = payload is _OMITTED
        if is_omitted:
            self._require_optional_payload("(payload)")
            payload = self._default
        leading = [payload] if self._payload else []
        if not self._takes_job:
            return self._function(*leading)
        if job is None and not self._payload:
            job = payload
        if job is None:
            data = (
                self._encode_default()[0] if is_omitted else codec.encode(payload, self._payload_type.shape)
            )
            job = Job.for_test(data, queue=self.queue, event_type=self.type)
        return self._function(*leading, job)

    @overload
    def enqueue(self, conn: object, payload: Payload, **options: Unpack[DefinitionOptions]) -> str | None: ...
    @overload
    def enqueue(
        self: _WithoutPayload[Result], conn: object, **options: Unpack[DefinitionOptions]
    ) -> str | None: ...
    def enqueue(
        self, conn: object, payload: Any = _OMITTED, **options: Unpack[DefinitionOptions]
    ) -> str | None:
        """Inserts the job in the transaction of `conn`, without committing.

        Without `payload`, the handler gets the default of its parameter.

        The options are `run_at`, `delay`, `key`, `unique_key`, `idempotency_key`, `priority`, `max_retries`
        and `headers`.

        Returns the job's id, or `None` if a job with the same queue and `idempotency_key` exists.
        On MySQL, a duplicate returns the same id again, and the relay drops it.
        An invalid argument raises `TypeError` or `ValueError`, and leaves the transaction usable. So does a
        payload that the handler would receive with other values.
        """
        if payload is _OMITTED:
            # If the connection is what is missing, the error must not be about the payload.
            dialect(conn)
        return run_blocking(insert_one(BlockingSession(conn), self._insert(payload, options)))

    @overload
    async def enqueue_async(
        self, conn: object, payload: Payload, **options: Unpack[DefinitionOptions]
    ) -> str | None: ...
    @overload
    async def enqueue_async(
        self: _WithoutPayload[Result], conn: object, **options: Unpack[DefinitionOptions]
    ) -> str | None: ...
    async def enqueue_async(
        self, conn: object, payload: Any = _OMITTED, **options: Unpack[DefinitionOptions]
    ) -> str | None:
        """Like `enqueue`, for an async connection or session."""
        if payload is _OMITTED:
            await dialect_async(conn)
        return await insert_one(AsyncSession(conn), self._insert(payload, options))

    def enqueue_many(
        self, conn: object, payloads: Iterable[Payload], **options: Unpack[BatchOptions]
    ) -> list[str]:
        """Inserts a job for each payload, and returns their ids. After an error, none is inserted.

        The options of `enqueue` apply to every job, except for `idempotency_key` and `unique_key`.
        """
        events = self._events(payloads, options)
        return run_blocking(insert_all(BlockingSession(conn), events, self._schema()))

    async def enqueue_many_async(
        self, conn: object, payloads: Iterable[Payload], **options: Unpack[BatchOptions]
    ) -> list[str]:
        """Like `enqueue_many`, for an async connection or session."""
        return await insert_all(AsyncSession(conn), self._events(payloads, options), self._schema())

    def _handle(self, job: Job) -> Result:
        if not self._payload:
            return self(_OMITTED, job)
        record = unset_header.parse(job._unset_header, self.type)
        if record.get("omitted") and job.payload is None and self._has_default:
            return self(_OMITTED, job)
        payload_type = self._payload_type
        try:
            payload = payload_type.decode(job.payload, record)
        except TypeError, ValueError:
            # Another deployment may be able to decode the payload, so a failure is not permanent.
            if job.payload is not None or not self._has_default:
                raise
            # The job has no payload, and the annotation rejects None.
            payload = _OMITTED
        return self(payload, job)

    def _require_optional_payload(self, call: str) -> None:
        if self._payload is None or self._has_default:
            return
        if signature.resolve_if_possible(self._function, self._payload) is not NoneType:
            raise TypeError(
                f"{self.type}: the payload is missing; call {getattr(self, '__name__', self.type)}{call}, "
                f"even if the payload is None, or give the parameter {self._payload.name} a default"
            )

    def _encode_default(self) -> tuple[Any, unset_header.Record]:
        """Stores the default like any payload, unless it would arrive as something else."""
        if not self._has_default:
            return None, {}
        with suppress(TypeError, ValueError):
            data, record = self._payload_type.encode(self._default)
            decoded = self._payload_type.decode(data, record)
            if classes(decoded) == classes(self._default) and is_same(self._default, decoded):
                return data, record
        return None, {"omitted": True}

    def _events(self, payloads: Iterable[Payload], options: BatchOptions) -> list[Event]:
        validate.known_options(options, BatchOptions.__annotations__)
        # These are single payloads, although they can be iterated.
        is_single = isinstance(payloads, str | bytes | bytearray | Mapping)
        if is_single or is_model(type(without_root(payloads))):
            raise TypeError(f"payloads: must be a list of payloads, not {type(payloads).__name__}")
        # The options of a batch have no idempotency key.
        return [self._insert(each, options, f"payloads[{n}]").event for n, each in enumerate(payloads)]

    def _insert(self, payload: Payload, options: Mapping[str, Any], field: str = "payload") -> Insert:
        validate.known_options(options, DefinitionOptions.__annotations__)
        merged: dict[str, Any] = {**self._defaults, **options, "schema": self._schema()}
        key, unique_key = merged.pop("key", None), merged.pop("unique_key", None)
        if payload is _OMITTED:
            self._require_optional_payload(".enqueue(conn, payload)")
            data, record = self._encode_default()
        else:
            data, record = self._payload_type.encode(payload, field)
        merged["headers"] = unset_header.add(merged.get("headers"), record, self.type, field)
        if key is None:
            return insert_job(self.queue, self.type, data, unique_key=unique_key, **merged)
        if unique_key is not None:
            raise ValueError("unique_key: cannot be combined with key; pass only one of them")
        return insert_event(*_ordering_key(key), data, queue=self.queue, event_type=self.type, **merged)

    @cached_property
    def _payload_type(self) -> PayloadType:
        try:
            return PayloadType(signature.resolve(self._function, self._payload) if self._payload else None)
        except NameError as error:
            raise TypeError(
                f"{self.type}: cannot resolve the payload's annotation: {error}; "
                "define or import it at module level"
            ) from None


if TYPE_CHECKING:

    class DefinitionWithDefault[Payload, Result](JobDefinition[Payload, Result]):
        """Lets a type checker accept a call without a payload."""

        def __call__(self, payload: Payload = ..., job: Job | None = None, /) -> Result: ...
        def enqueue(
            self, conn: object, payload: Payload = ..., **options: Unpack[DefinitionOptions]
        ) -> str | None: ...
        async def enqueue_async(
            self, conn: object, payload: Payload = ..., **options: Unpack[DefinitionOptions]
        ) -> str | None: ...


class _HandlerWithDefault[Payload, Result](Protocol):
    def __call__(self, payload: Payload = ..., /) -> Result: ...


class JobDecorator(Protocol):
    @overload
    def __call__[Payload, Result](
        self, function: _HandlerWithDefault[Payload, Result], /
    ) -> DefinitionWithDefault[Payload, Result]: ...
    @overload
    def __call__[Payload, Result](
        self, function: Callable[[Payload], Result] | Callable[[Payload, Job], Result], /
    ) -> JobDefinition[Payload, Result]: ...
    @overload
    def __call__[Result](self, function: Callable[[], Result], /) -> JobDefinition[None, Result]: ...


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
