"""The outcomes that a worker reports."""

import traceback
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from ._job import Permanent, Snooze

# The relay cuts longer error messages.
MAX_ERROR_BYTES = 1000

# The relay keeps less than this from each end of a text.
_MAX_END_CHARS = 5000

_MAX_CAUSES = 5


class Outcome(NamedTuple):
    action: str
    fields: dict[str, object]
    # True for a snooze that the handler has requested, which shows that the job did not crash this process.
    resets_lost_count: bool = False
    reason: str = ""


def ack(receipt: str | None) -> Outcome:
    return Outcome("ack", {} if receipt is None else {"result": receipt})


def snooze(seconds: float, *, resets_lost_count: bool = False, reason: str | None = None) -> Outcome:
    return Outcome("snooze", {"delay_seconds": seconds}, resets_lost_count, _sendable(reason or ""))


def nack(error: str, *, permanent: bool = False) -> Outcome:
    return Outcome("nack", {"error": _sendable(error), "permanent": permanent})


def failure(error: BaseException) -> Outcome:
    text, is_permanent = describe(error), isinstance(error, Permanent)
    text = text.removeprefix(f"{Permanent.__module__}.Permanent: ")
    if not is_permanent or error.__cause__:
        # The form feed keeps the traceback out of the job's `last_error`.
        text = f"{text[:MAX_ERROR_BYTES]}\f{''.join(traceback.format_exception(error))}"
    return nack(text, permanent=is_permanent)


def describe(error: BaseException) -> str:
    """Returns the type and message of the exception and of its causes, even if a __str__ method fails."""
    text = _summary(error)
    # The message of a Permanent is the handler's own explanation.
    for cause in islice(_causes(error), 0 if isinstance(error, Permanent) else _MAX_CAUSES):
        summary = _summary(cause)
        if summary.split(": ", 1)[-1] not in text:
            text += f"; caused by {summary}"
    return text


def unwrap_group(error: BaseException) -> BaseException:
    """Returns the first `Permanent` or the longest `Snooze` of a group that has nothing else, or `error`."""
    members = [unwrap_group(member) for member in _members(error)]
    if members and all(isinstance(member, Permanent) for member in members):
        return members[0]
    snoozes = [member for member in members if isinstance(member, Snooze)]
    if snoozes and len(snoozes) == len(members):
        return max(snoozes, key=lambda each: each.seconds)
    return error


def _members(error: BaseException) -> Sequence[BaseException]:
    return error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def _summary(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error)).strip()


def _causes(error: BaseException) -> Iterator[BaseException]:
    for cause in [*_members(error), error.__cause__]:
        if cause is not None:
            yield cause
            yield from _causes(cause)


def _sendable(text: str) -> str:
    # The relay rejects a request that is too large or has an unpaired surrogate.
    if len(text) > 2 * _MAX_END_CHARS:
        text = f"{text[:_MAX_END_CHARS]}\n{text[-_MAX_END_CHARS:]}"
    return text.encode(errors="backslashreplace").decode()


REQUEUE = snooze(0)
# The relay recognizes this reason, and records the interrupted run.
INTERRUPTED = snooze(0, reason="the worker shut down before the job finished")
# Only the database knows whether an ack in SQL was committed. If it was, this nack has no effect.
ACKED_IN_SQL = nack("the handler returned, but its ack was not committed; commit after acking the job")
