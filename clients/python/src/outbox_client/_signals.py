"""Shares SIGINT and SIGTERM between the workers that run on the main thread, and with their host."""

import asyncio
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from types import FrameType
from typing import Any

_SIGNALS = (signal.SIGINT, signal.SIGTERM)

# A wrapper such as `timeout` forwards a signal that its child has also received. That is not a second signal.
DUPLICATE_INTERVAL = 0.3

# Python runs a signal handler only when the main thread is awake. A signal does not wake an idle event loop
# if it reaches another thread, or arrives just before the loop sleeps. The worker therefore wakes the loop
# regularly. It cannot use `signal.set_wakeup_fd`, because a process has only one, which the host may need.
WAKE_INTERVAL = 0.2


class _Interrupted(BaseException):
    """Passes through a handler's `except Exception`."""


@dataclass
class _Listener:
    stop: Callable[[], None]
    has_host: bool
    signalled_at: float | None = None


@dataclass
class _State:
    listeners: list[_Listener] = field(default_factory=list)
    previous_handlers: dict[int, Any] = field(default_factory=dict)
    task_to_interrupt: asyncio.Task[Any] | None = None


_state = _State()
_forking = threading.local()


@contextmanager
def on_stop_signal(stop: Callable[[], None], *, has_host: bool) -> Iterator[None]:
    """Calls `stop` on the first signal, and ends the process on the second.

    With `has_host`, the handlers that the application has installed are called too. This does nothing on
    other threads, where Python cannot install signal handlers.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    listener = _Listener(stop, has_host)
    _state.listeners.append(listener)
    if len(_state.listeners) == 1:
        for number in _SIGNALS:
            _state.previous_handlers[number] = signal.getsignal(number)
            signal.signal(number, _handle)
    try:
        yield
    finally:
        _state.listeners = [other for other in _state.listeners if other is not listener]
        if not _state.listeners:
            _restore_handlers()


def interrupt_task(task: asyncio.Task[Any]) -> None:
    """Raises an exception in a task that blocks the main thread, if the workers handle signals."""
    if signal.getsignal(signal.SIGINT) is _handle and sys.platform != "win32":
        _state.task_to_interrupt = task
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)


def _handle(number: int, frame: FrameType | None) -> None:
    task, _state.task_to_interrupt = _state.task_to_interrupt, None
    if task:
        with suppress(RuntimeError):  # The main thread has no event loop.
            if task is asyncio.current_task():
                raise _Interrupted
        return
    now, listeners, previous = time.monotonic(), _state.listeners, _state.previous_handlers.get(number)
    is_repeated = False
    for listener in listeners:
        listener.signalled_at = listener.signalled_at or now
        is_repeated |= now - listener.signalled_at > DUPLICATE_INTERVAL
        listener.stop()
    # A handler that replaced this one can still call it after the workers have stopped.
    is_hosted = not listeners or any(listener.has_host for listener in listeners)
    host = previous if is_hosted and callable(previous) and not _is_default(previous) else None
    # A host decides for itself what a repeated SIGTERM means. Gunicorn, for example, sends it routinely.
    if is_repeated and (number == signal.SIGINT or not host):
        _exit(number)
    if host:
        host(number, frame)


def _exit(number: int) -> None:
    with suppress(Exception):
        os.write(2, b"received a second signal; unfinished jobs will run again when their leases expire\n")
        sys.stdout.flush()
    os._exit(128 + number)


def _is_default(handler: object) -> bool:
    """Recognises the SIGINT handlers of Python and of `asyncio.run`, which would abort the running jobs."""
    module = getattr(getattr(handler, "func", None), "__module__", None)
    return handler is signal.default_int_handler or module == "asyncio.runners"


def _restore_handlers() -> None:
    for number, handler in _state.previous_handlers.items():
        # The host may have replaced the handler in the meantime.
        if signal.getsignal(number) is _handle:
            signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _before_fork() -> None:
    # Python discards a signal that reaches the child before its handlers are restored, so delay it.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _state.listeners else None


def _after_fork() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _after_fork_in_child() -> None:
    _state.listeners = []
    if _is_default(_state.previous_handlers.get(signal.SIGINT)):
        _state.previous_handlers[signal.SIGINT] = signal.default_int_handler
    _restore_handlers()
    _after_fork()


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)
