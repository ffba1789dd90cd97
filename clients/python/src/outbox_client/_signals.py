"""Shares SIGINT and SIGTERM between the workers that run on the main thread."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_callbacks: list[Callable[[], None]] = []
_previous_handlers: dict[int, Any] = {}


@contextmanager
def on_stop_signal(callback: Callable[[], None]) -> Iterator[None]:
    """Does nothing on other threads, where Python cannot install signal handlers."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _callbacks.append(callback)
    if len(_callbacks) == 1:
        for number in (signal.SIGINT, signal.SIGTERM):
            _previous_handlers[number] = signal.signal(number, _notify)
    try:
        yield
    finally:
        _callbacks.remove(callback)
        if not _callbacks:
            for signal_number, handler in _previous_handlers.items():
                signal.signal(signal_number, signal.SIG_DFL if handler is None else handler)


def _notify(*_: object) -> None:
    for callback in _callbacks:
        callback()
