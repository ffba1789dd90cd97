"""The outcomes that a worker reports."""

import traceback
from typing import NamedTuple

# The relay keeps less than this from each end of a text.
_MAX_END_CHARS = 5000


class Outcome(NamedTuple):
    action: str
    fields: dict[str, object]
    # True for a snooze that the handler has requested, which shows that the job did not crash this process.
    resets_lost_count: bool = False
    reason: str = ""


def snooze(seconds: float, *, resets_lost_count: bool = False, reason: str | None = None) -> Outcome:
    return Outcome("snooze", {"delay_seconds": seconds}, resets_lost_count, _sendable(reason or ""))


def nack(error: str, *, permanent: bool = False) -> Outcome:
    return Outcome("nack", {"error": _sendable(error), "permanent": permanent})


def _sendable(text: str) -> str:
    # The relay rejects a request that is too large or has an unpaired surrogate.
    if len(text) > 2 * _MAX_END_CHARS:
        text = f"{text[:_MAX_END_CHARS]}\n{text[-_MAX_END_CHARS:]}"
    return text.encode(errors="backslashreplace").decode()


def with_traceback(text: str, error: BaseException) -> str:
    """Appends the traceback after a form feed, which keeps it out of the job's `last_error`."""
    return f"{text[:1000]}\f{''.join(traceback.format_exception(error))}"


def describe(error: BaseException) -> str:
    """Returns the exception's type and message, even if its __str__ method fails."""
    return "".join(traceback.format_exception_only(error)).strip()


ACK = Outcome("ack", {})
REQUEUE = snooze(0)
