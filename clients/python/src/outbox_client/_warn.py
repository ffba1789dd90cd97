"""Warns about a mistake that cannot be an error, because programs with it can work."""

import sys
import warnings


def warn_caller(message: str) -> None:
    """The warning names the line of the application that has called this package."""
    frame, level = sys._getframe(), 1
    while frame.f_back and frame.f_globals.get("__name__", "").startswith("outbox_client."):
        frame, level = frame.f_back, level + 1
    warnings.warn(message, RuntimeWarning, stacklevel=level)


def warn_changed(path: str, cause: str, fix: str = "enqueue a plainer class") -> None:
    warn_caller(f"{path}: the handler will receive another value, because {cause}; {fix}")
