"""A queue's policy, as it is declared in code. The engine validates the values."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Literal, TypedDict

from . import _validate as validate

# A text is a duration of outbox.toml, such as "30s" or "forever".
type Duration = float | timedelta | str

_DURATIONS = {"lease", "keep_for", "failed_keep_for", "alert_after_waiting", "alert_after_running"}
_DURATIONS |= {"initial", "max"}


class Backoff(TypedDict, total=False):
    initial: Duration
    factor: float
    max: Duration
    jitter: float


class QueuePolicy(TypedDict, total=False):
    ordering: Literal["key", "none"]
    lease: Duration
    max_retries: int
    retry: Backoff
    on_failed: Literal["skip", "block"]
    published: Literal["keep", "delete"]
    keep_for: Duration
    failed_keep_for: Duration
    batch_bytes: int | str
    max_in_flight: int
    max_in_flight_per_key: int
    rate_limit: str
    rate_burst: int
    alert_after_waiting: Duration
    alert_after_running: Duration


def queue_table(policy: QueuePolicy) -> dict[str, object]:
    """Returns the queue's table in the engine's configuration."""
    return {"workers": True, **_table(policy, QueuePolicy)}


def _table(settings: Mapping[str, object], kind: type) -> dict[str, object]:
    validate.known_options(settings, kind.__annotations__)
    table = dict(settings)
    for name, value in settings.items():
        if name == "retry" and isinstance(value, Mapping):
            table[name] = _table(value, Backoff)
        elif name == "keep_for" and type(value) in (int, float) and value == 0:
            # A bare zero often means no limit. The engine rejects it, and offers unambiguous spellings.
            table[name] = "0"
        elif name in _DURATIONS and not isinstance(value, str):
            table[name] = timedelta(seconds=validate.seconds(name, value, 0, 36500 * validate.DAY))
    return table
