"""Renews the leases of all jobs until their outcomes are recorded, on a thread that handlers cannot block."""

import time
from collections.abc import Callable
from contextlib import closing

from ._api import MAX_ITEMS_PER_REPORT, Api, Unavailable, WorkerError
from ._claimed import ClaimedJob
from ._connection import REQUEST_TIMEOUT, Relay
from ._outcome import REQUEUE
from ._slots import Slots

_RETRY_INTERVAL = 1.0


def renew_leases(relay: Relay, slots: Slots, on_error: Callable[[WorkerError], None]) -> None:
    with closing(Api(relay)) as api:
        for jobs in slots.scans():
            now = time.monotonic()
            due = [job for job in jobs if job.heartbeat_at <= now and not job.is_recorded]
            for start in range(0, len(due), MAX_ITEMS_PER_REPORT):
                _renew(api, due[start : start + MAX_ITEMS_PER_REPORT], on_error)
                # A claimer may be waiting for these heartbeats.
                slots.notify()


def _renew(api: Api, jobs: list[ClaimedJob], on_error: Callable[[WorkerError], None]) -> None:
    sent_at, statuses = time.monotonic(), {}
    # Half of the remaining time leaves room for a new connection. A lease that has expired, for example while
    # this process was suspended, can still be renewed if it has not been swept.
    timeout = min(max(min(job.expires_at - sent_at for job in jobs) / 2, _RETRY_INTERVAL), REQUEST_TIMEOUT)
    try:
        statuses = api.report("heartbeat", [{"token": job.token} for job in jobs], timeout)
    except Unavailable:
        pass
    except WorkerError as error:
        on_error(error)
    for job in jobs:
        status, interval = statuses.get(job.token), job.lease / 3
        job.heartbeat_at = sent_at + (interval if status == "ok" else min(interval, _RETRY_INTERVAL))
        job.may_start |= status == "ok"
        if status in ("ok", "busy"):
            job.expires_at = sent_at + job.lease
        elif job.control.acked:
            pass
        elif status == "cancelled":
            job.cancel("an operator cancelled, changed or deleted the job", REQUEUE)
        elif status:
            job.cancel("the lease expired, or the job was acked with SQL", REQUEUE)
        elif time.monotonic() >= job.expires_at:
            job.cancel("no heartbeat was recorded for the length of the lease")
