"""A worker that cannot start jobs stops claiming them, and uses none of their attempts."""

import time

from scenarios import all_workers, is_requeued, wait_for_error, wait_until_done

pytestmark = all_workers

# Longer than a worker takes to claim a requeued job again.
QUIET_SECONDS = 2


def test_a_hung_event_loop_releases_the_jobs_that_have_not_started(sqlite, serve, release):
    jobs = [sqlite.add_job("ignore_cancellation") for _ in range(4)]
    worker = serve(sqlite, concurrency=8)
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


def test_a_timeout_begins_when_the_handler_starts(sqlite, serve):
    jobs = [sqlite.add_job("block_for_a_second") for _ in range(5)]
    worker = serve(sqlite, concurrency=5, timeout=3)
    wait_until_done(worker, sqlite, *jobs)
    # A timeout fails the attempt even if the handler then returns normally.
    assert wait_for_error(worker, sqlite, sqlite.add_job("poll")) == "timed out after 3s"


def test_a_worker_fails_when_abandoned_handlers_leave_no_room_for_jobs(sqlite, serve, language):
    hanging, waiting = sqlite.add_job("hang"), sqlite.add_job("succeed")
    worker = serve(sqlite, timeout=1)
    assert worker.wait() == 1
    assert ("block every thread" if language == "rust" else "WorkerError") in worker.output
    assert sqlite.row(hanging, "retry_count, last_error") == (1, "timed out after 1s")
    assert is_requeued(sqlite, waiting)
