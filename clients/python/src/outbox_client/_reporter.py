"""Records outcomes in batches, and retries while the relay is unavailable or a job is locked."""

import json
import logging
import random
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from queue import Empty, SimpleQueue

from ._api import MAX_ITEMS_PER_REPORT, Api, Unavailable, WorkerError
from ._claimed import ClaimedJob, log
from ._claimer import Claimer
from ._connection import Relay
from ._outage import Outage
from ._outcome import ACKED_IN_SQL, INTERRUPTED, REQUEUE
from ._slots import Slots

_MIN_RETRY_DELAY = 0.05
_MAX_RETRY_DELAY = 1.0

# A quarter of the relay's limit, because a proxy may have a lower one.
_MAX_BATCH_BYTES = 256 * 1024

type _Batch = dict[ClaimedJob, dict[str, object]]


class Reporter:
    """A batch is whatever has finished during the previous request, so no outcome waits for a timer.

    A batch of acks also claims the jobs that take over its slots.
    """

    def __init__(
        self, relay: Relay, slots: Slots, outage: Outage, on_error: Callable[[WorkerError], None]
    ) -> None:
        self._api, self._slots, self._outage, self._on_error = Api(relay), slots, outage, on_error
        self._finished: SimpleQueue[ClaimedJob | None] = SimpleQueue()
        self._warned: set[ClaimedJob] = set()
        self._is_closed = False

    def add(self, job: ClaimedJob) -> None:
        self._finished.put(job)

    def close(self) -> None:
        self._is_closed = True
        self._finished.put(None)

    def run(self, claimers: Mapping[str, Claimer]) -> None:
        retries: list[ClaimedJob] = []
        delay, retry_at = _MIN_RETRY_DELAY, 0.0
        with closing(self._api):
            while not self._is_closed:
                jobs = self._take(max(0, retry_at - time.monotonic()) if retries else None)
                has_retries = False
                if not retries:
                    delay = _MIN_RETRY_DELAY
                elif time.monotonic() >= retry_at:
                    jobs, retries, delay = retries + jobs, [], min(delay * 2, _MAX_RETRY_DELAY)
                    has_retries = True
                for action, batch in _batches(jobs):
                    # If responses are being lost, a claim in each retry would strand more and more jobs.
                    may_claim = action == "ack" and not has_retries
                    self._record(action, batch, claimers if may_claim else {})
                if not retries:
                    retry_at = time.monotonic() + delay * random.uniform(0.5, 1)
                retries += [job for job in jobs if not job.is_recorded]

    def _take(self, timeout: float | None) -> list[ClaimedJob]:
        jobs = []
        with suppress(Empty):
            jobs.append(self._finished.get(timeout=timeout))
            jobs += [self._finished.get() for _ in range(self._finished.qsize())]
        return [job for job in jobs if job]

    def _record(self, action: str, batch: _Batch, claimers: Mapping[str, Claimer]) -> None:
        # A request can claim from only one queue. The claimers of the other queues fill their slots.
        queue, items = next(iter(batch)).queue, list(batch.values())
        claimer, successors = claimers.get(queue), []
        requested_at = time.monotonic()
        try:
            # Only a handler that has ended can have the outcome `ack`, so an ack always frees a slot.
            if claimer and (claim := claimer.claim_for_ack(sum(job.queue == queue for job in batch))):
                statuses, claimed = self._api.ack_and_claim(items, claim)
                successors = claimer.create_jobs(claimed, requested_at)
            else:
                statuses = self._api.report(action, items)
        except Unavailable as error:
            for job in batch.keys() - self._warned:
                job.warn("cannot record a job's outcome; retrying", error)
            self._warned.update(batch)
            self._outage.note_failure(error, requested_at)
            return
        except WorkerError as error:
            self._on_error(error)
            settled = list(batch)
        else:
            self._outage.note_success()
            settled = [job for job in batch if statuses.get(job.token, "busy") != "busy"]
            for job in settled:
                _log(job, statuses[job.token])
        self._warned.difference_update(settled)
        self._slots.record(settled, successors)
        if claimer and successors:
            claimer.start_without_blocking(successors)


def _batches(jobs: list[ClaimedJob]) -> Iterator[tuple[str, _Batch]]:
    batches: dict[str, _Batch] = {}
    sizes: dict[str, int] = {}
    for job in jobs:
        outcome = job.outcome or REQUEUE
        action, item = outcome.action, {"token": job.token, **outcome.fields}
        if outcome.reason:
            item["reason"] = outcome.reason
        if outcome.resets_lost_count and job.fields["lost_count"] > 0:
            item["reset_lost_count"] = True
        batches.setdefault(action, {})[job] = item
        sizes[action] = sizes.get(action, 0) + (len(json.dumps(item)) if outcome.fields else 0)
        if len(batches[action]) == MAX_ITEMS_PER_REPORT or sizes[action] >= _MAX_BATCH_BYTES:
            del sizes[action]
            yield action, batches.pop(action)
    yield from batches.items()


def _log(job: ClaimedJob, status: str) -> None:
    """Failures and cancellations have been logged when they happened."""
    outcome, fields = job.outcome or REQUEUE, job.fields
    is_requeue = outcome is REQUEUE or outcome is INTERRUPTED
    # Before the lease ends, `lost` means that an earlier request or an ack in SQL ended the job.
    has_expired = status == "lost" and time.monotonic() >= job.expires_at and not job.control.acked
    if status == "cancelled" or has_expired:
        if not is_requeue and (outcome.action == "ack" or not job.control.cancelled):
            job.warn("job finished after losing its lease; its outcome was not recorded", status)
    elif outcome is ACKED_IN_SQL and status == "ok":
        job.log_failure(outcome.fields["error"])
    elif log.isEnabledFor(logging.INFO):
        values = fields["id"], fields["event_type"], fields["queue"], fields["attempt"]
        if outcome.action == "ack" or outcome is ACKED_IN_SQL:
            duration = job.ended_at - job.started_at
            log.info("job done: id=%s type=%r queue=%r attempt=%d duration=%.3fs", *values, duration)
        elif outcome.action == "snooze" and not is_requeue:
            message = "job snoozed: id=%s type=%r queue=%r attempt=%d delay=%.3fs reason=%r"
            log.info(message, *values, outcome.fields["delay_seconds"], outcome.reason)
