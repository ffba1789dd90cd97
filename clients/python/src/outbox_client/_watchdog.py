"""Acts on jobs that do not start, time out or do not stop. It sends no requests, so nothing can delay it."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping

from ._api import WorkerError
from ._claimed import ClaimedJob
from ._claimer import Claimer
from ._outcome import nack
from ._settings import Settings
from ._slots import Slots

# A job may wait for the event loop for a third of its lease, or at least this long. It is then left to other
# workers.
_MIN_START_TIMEOUT = 2.0

# How long a cancelled handler may take to stop before its job is reported anyway. Heartbeats continue until
# then, so that its key's next job does not start early.
STOP_TIMEOUT = 10.0

# A handler that is still running this long after its cancellation is not expected to return.
_HUNG_TIMEOUT = 2 * STOP_TIMEOUT


def watch(
    settings: Settings,
    slots: Slots,
    claimers: Mapping[str, Claimer],
    loop: asyncio.AbstractEventLoop,
    on_error: Callable[[WorkerError], None],
) -> None:
    for jobs in slots.scans():
        now, hung = time.monotonic(), []
        for job in jobs:
            if job.has_ended:
                continue
            if now - job.cancelled_at >= STOP_TIMEOUT:
                job.abandon()
                if now - job.cancelled_at >= _HUNG_TIMEOUT:
                    hung.append(job)
            elif now - job.started_at >= job.timeout:
                cause = f"timed out after {job.timeout:g}s"
                job.cancel(cause, nack(cause))
            elif now - job.queued_on_loop_at >= max(job.lease / 3, _MIN_START_TIMEOUT):
                claimers[job.queue].pause_until_idle(loop)
                cause = "the event loop is blocked, so it cannot start; run blocking code in plain handlers"
                job.cancel(cause, unless_started=True)
        if hung and (obstacle := _obstacle(hung, settings, loop)):
            types = ", ".join(sorted({repr(job.fields["event_type"]) for job in hung}))
            on_error(
                WorkerError(
                    f"cannot run more jobs, because handlers that ignore their cancellation {obstacle}; "
                    f"restart the worker, and make the handlers of {types} check job.cancelled"
                )
            )


def _obstacle(hung: list[ClaimedJob], settings: Settings, loop: asyncio.AbstractEventLoop) -> str | None:
    for queue, count in Counter(job.queue for job in hung).items():
        if count >= settings.slots(queue):
            return f"use all slots of the queue {queue!r}"
    # A handler that yields to the event loop receives its cancellation.
    task = asyncio.current_task(loop)
    if task and any(job.task is task and not job.control.has_seen_cancellation for job in hung):
        return "block the event loop"
    return None
