"""What a worker runs, and how."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from ._handler import Handler, Middleware


@dataclass(frozen=True)
class Settings:
    # By queue and job type.
    handlers: Mapping[str, Mapping[str, Handler]]
    # Takes a queue and a job type that is not in `handlers`.
    fallback: Callable[[str, str], Handler | None] | None
    snoozes_unknown_types: bool
    middleware: Sequence[Middleware]
    name: str
    schema: str | None
    # For every queue, or by queue.
    concurrency: int | Mapping[str, int]
    lease: float | None
    timeout: float | None
    grace: float
    # Whether to stop when no job is running or ready.
    once: bool

    def slots(self, queue: str) -> int:
        return self.concurrency if isinstance(self.concurrency, int) else self.concurrency.get(queue, 1)
