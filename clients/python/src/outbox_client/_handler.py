"""Calls a handler inside its middleware."""

import inspect
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from . import _tracing as tracing
from ._job import Job
from ._outcome import unwrap_group
from ._receipt import EncodeResult, to_json

type Middleware = Callable[[Job], AbstractContextManager[object]]

_MIDDLEWARE_FIX = "use contextlib.contextmanager, which wraps async handlers too"


@dataclass(frozen=True)
class Handler:
    function: Callable[[Job], object]
    # Overrides the worker's timeout.
    timeout: float | None = None
    # Returns the JSON to store for a return value. Without it, nothing is stored.
    encode_result: EncodeResult | None = None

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


async def call_async(handler: Handler, job: Job, middleware: Sequence[Middleware]) -> object:
    with ExitStack() as stack:
        returned = _begin(handler, job, middleware, stack)
        return await returned if inspect.isawaitable(returned) else returned


def _begin(handler: Handler, job: Job, middleware: Sequence[Middleware], stack: ExitStack) -> object:
    job._control.encode_result = handler.encode_result or to_json
    stack.enter_context(tracing.job_span(job))
    for wrap in middleware:
        manager = wrap(job)
        if not isinstance(manager, AbstractContextManager):
            raise TypeError(f"middleware: returned {type(manager).__name__}; {_MIDDLEWARE_FIX}")
        manager.__enter__()
        stack.push(partial(_exit_without_suppressing, manager))
    stack.push(_raise_unwrapped)
    returned = handler.function(job)
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        raise TypeError("the handler is a generator, so its code did not run; remove the yield")
    return returned


def _exit_without_suppressing(manager: AbstractContextManager[object], *exc_info: Any) -> None:
    """A middleware can replace an exception, but only the handler's success may complete the job."""
    manager.__exit__(*exc_info)


def _raise_unwrapped(_type: object, error: BaseException | None, _traceback: object) -> None:
    """Lets a task of an `asyncio.TaskGroup` choose the outcome, and shows the middleware that outcome."""
    if error is not None and (unwrapped := unwrap_group(error)) is not error:
        raise unwrapped from unwrapped.__cause__
