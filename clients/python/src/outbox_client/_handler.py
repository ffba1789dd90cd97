"""Calls a handler inside its middleware."""

import inspect
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from functools import cached_property

from . import _tracing as tracing
from ._job import Job

Middleware = Callable[[Job], AbstractContextManager[object]]

_MIDDLEWARE_FIX = "use contextlib.contextmanager, which wraps async handlers too"


@dataclass(frozen=True)
class Handler:
    function: Callable[[Job], object]
    # Overrides the worker's timeout.
    timeout: float | None = None
    # Returns the JSON to store for a return value. Without it, nothing is stored.
    encode_result: Callable[[object], str] | None = None

    @cached_property
    def is_async(self) -> bool:
        return inspect.iscoroutinefunction(self.function)


def check_middleware(middleware: object) -> None:
    if (
        not callable(middleware)
        or inspect.isgeneratorfunction(middleware)
        or inspect.iscoroutinefunction(middleware)
        or inspect.isasyncgenfunction(inspect.unwrap(middleware))
    ):
        raise TypeError(f"middleware: must take a job and return a plain context manager; {_MIDDLEWARE_FIX}")


def call(
    handler: Handler, job: Job, middleware: Sequence[Middleware], wait: Callable[[Awaitable[object]], object]
) -> object:
    """Runs the handler on this thread. If it returns an awaitable, `wait` must return the result of that."""
    with ExitStack() as stack:
        returned = _begin(handler, job, middleware, stack)
        return wait(returned) if inspect.isawaitable(returned) else returned
    return None  # A middleware has suppressed an exception.


async def call_async(handler: Handler, job: Job, middleware: Sequence[Middleware]) -> object:
    with ExitStack() as stack:
        returned = _begin(handler, job, middleware, stack)
        return await returned if inspect.isawaitable(returned) else returned
    return None  # A middleware has suppressed an exception.


def _begin(handler: Handler, job: Job, middleware: Sequence[Middleware], stack: ExitStack) -> object:
    stack.enter_context(tracing.job_span(job))
    for wrap in middleware:
        manager = wrap(job)
        if not isinstance(manager, AbstractContextManager):
            raise TypeError(f"middleware: returned {type(manager).__name__}; {_MIDDLEWARE_FIX}")
        stack.enter_context(manager)
    returned = handler.function(job)
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        raise TypeError("the handler is a generator, so its code did not run; remove the yield")
    return returned
