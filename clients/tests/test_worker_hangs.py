"""A worker that cannot start jobs stops claiming them, and uses none of their attempts."""

import time

from scenarios import (
    SHORT_LEASE,
    THREADED_WORKERS,
    all_workers,
    is_requeued,
    wait_until_done,
    wait_until_started,
)

pytestmark = all_workers

# Longer than a worker takes to claim a requeued job again.
QUIET_SECONDS = 2


def test_a_hung_event_loop_releases_the_jobs_that_have_not_started(sqlite, serve, release, language):
    jobs = [sqlite.add_job("ignore_cancellation") for _ in range(4)]
    worker = serve(sqlite, concurrency=8, lease=SHORT_LEASE)
    if language in THREADED_WORKERS:
        wait_until_started(worker, *jobs)
    worker.wait_until(lambda: any(f"started {job_id}" in worker.output for job_id in jobs))
    waiting = [job_id for job_id in jobs if f"started {job_id}" not in worker.output]
    last_held = time.monotonic()

    def has_stopped_claiming():
        nonlocal last_held
        if not all(is_requeued(sqlite, job_id) for job_id in waiting):
            last_held = time.monotonic()
        return time.monotonic() - last_held > QUIET_SECONDS

    worker.wait_until(has_stopped_claiming)
    for job_id in jobs:
        release(job_id)
    wait_until_done(worker, sqlite, *jobs)
    assert [worker.output.count(f"started {job_id}") for job_id in jobs] == [1] * 4


def test_a_timeout_begins_when_the_handler_starts(sqlite, serve, release, language):
    # Polling could miss a claim, because the Rust worker requeues a job that cannot start.
    sqlite.query("CREATE TABLE claimed (job_id)")
    sqlite.query(
        "CREATE TRIGGER record AFTER INSERT ON outbox_claims "
        "BEGIN INSERT INTO claimed VALUES (new.job_id); END"
    )
    blocking = sqlite.add_job("ignore_cancellation")
    worker = serve(sqlite, concurrency=3, timeout=3)

    def wait_for_timeout(job_id):
        worker.wait_until(lambda: sqlite.row(job_id, "retry_count")[0])
        assert sqlite.row(job_id, "last_error") == ("timed out after 3s",)

    wait_until_started(worker, blocking)
    # A timeout that began with the claim would end this much too early. A stall can only make it end later.
    delay = 1.5
    if language in THREADED_WORKERS:
        # The job starts when it arrives, so the delay is that of the long poll.
        time.sleep(delay)
        before_start = time.monotonic()
        delayed = sqlite.add_job("wait")
    else:
        delayed = sqlite.add_job("wait")
        worker.wait_until(lambda: sqlite.query("SELECT 1 FROM claimed WHERE job_id = ?", delayed))
        time.sleep(delay)
        before_start = time.monotonic()
    release(blocking)
    returning = sqlite.add_job("poll")
    wait_for_timeout(delayed)
    assert time.monotonic() - before_start >= 3
    # A timeout fails the attempt even if the handler then returns normally.
    wait_for_timeout(returning)


def test_a_worker_fails_when_abandoned_handlers_leave_no_room_for_jobs(sqlite, serve, language):
    hanging, waiting = sqlite.add_job("hang"), sqlite.add_job("succeed")
    worker = serve(sqlite, timeout=1)
    assert worker.wait() == 1
    assert ("block every thread" if language == "rust" else "WorkerError") in worker.output
    assert sqlite.row(hanging, "retry_count, last_error") == (1, "timed out after 1s")
    assert is_requeued(sqlite, waiting)
