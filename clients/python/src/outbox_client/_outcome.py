"""The outcomes that a worker reports."""

import traceback
from typing import NamedTuple


class Outcome(NamedTuple):
    action: str
    fields: dict[str, object]
    # True for a snooze that the handler has requested, which shows that the job did not crash this process.
    resets_lost_count: bool = False


def snooze(seconds: float, *, resets_lost_count: bool = False) -> Outcome:
    return Outcome("snooze", {"delay_seconds": seconds}, resets_lost_count)


def nack(error: str, *, permanent: bool = False) -> Outcome:
    # The relay keeps 1,000 bytes, and rejects a request that is too large or has an unpaired surrogate.
    text = error[:1000].encode(errors="backslashreplace").decode()
    return Outcome("nack", {"error": text, "permanent": permanent})


def describe(error: BaseException) -> str:
    """Returns the exception's type and message, even if its __str__ method fails."""
    return "".join(traceback.format_exception_only(error)).strip()


ACK = Outcome("ack", {})
REQUEUE = snooze(0)
