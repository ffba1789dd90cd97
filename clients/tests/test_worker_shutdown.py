"""A shutdown of any worker keeps the outcome of every job that finishes."""

import json
import signal

import pytest

from scenarios import (
    SHORT_LEASE,
    all_workers,
    is_requeued,
    wait_for_heartbeats,
    wait_until_done,
    wait_until_started,
)


@all_workers
def test_a_shutdown_lets_running_jobs_finish_and_claims_no_more(sqlite, serve, release):
    running = sqlite.add_job("wait")
    worker = serve(sqlite, concurrency=2, lease=SHORT_LEASE, grace=600)
    wait_until_started(worker, running)
    worker.popen.send_signal(signal.SIGINT)
    wait_for_heartbeats(worker, sqlite, running)
    late = sqlite.add_job("succeed")
    release(running)
    assert worker.wait() == 0
    wait_until_done(worker, sqlite, running)
    assert is_requeued(sqlite, late)


@all_workers
def test_after_the_grace_period_only_handlers_that_saw_the_cancellation_are_requeued(sqlite, serve, release):
    unaware, *aware = (sqlite.add_job(job_type) for job_type in ["work", "wait", "poll"])
    worker = serve(sqlite, concurrency=3, grace=0.1)
    wait_until_started(worker, unaware, *aware)
    worker.popen.terminate()
    for job_id in aware:
        worker.wait_until(lambda job_id=job_id: is_requeued(sqlite, job_id))
        assert f"cancelled {job_id}" in worker.output
    release(unaware)
    assert worker.wait() == 0
    assert sqlite.row(unaware, "status") == ("PUBLISHED",)


@all_workers
def test_an_interrupted_run_is_recorded_and_runs_again(outbox, serve, start_worker, release):
    job_id = outbox.add_job("wait")
    worker = serve(outbox, grace=0)
    wait_until_started(worker, job_id)
    assert worker.stop() == 0
    job = json.loads(outbox.run("show", job_id, "--format=json"))["job"]
    assert (job["interrupted"], job["snooze_count"], job["attempt"]) == (True, 1, 1)
    release(job_id)
    wait_until_done(start_worker(outbox.api, database=outbox), outbox, job_id)


@all_workers
def test_a_shutdown_fails_if_an_outcome_cannot_be_recorded(sqlite, serve, release):
    job_id = sqlite.add_job("work")
    worker = serve(sqlite, grace=0)
    wait_until_started(worker, job_id)
    sqlite.query("CREATE TRIGGER broken BEFORE DELETE ON outbox_claims BEGIN SELECT RAISE(ABORT, 'no'); END")
    release(job_id)
    assert worker.stop() == 1
    assert "cannot record all job outcomes" in worker.output


# The Rust worker leaves signals to its application.
@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_second_signal_ends_the_process(mock, start_worker, stop_signal):
    mock.responses["heartbeat"] = ["busy"]
    job_id = mock.add_job_with_due_heartbeat("work")
    worker = start_worker(mock.url, concurrency=2, grace=600)
    wait_until_started(worker, job_id)
    worker.wait_until(lambda: len(mock.sent("claim")) == 2)
    worker.popen.send_signal(stop_signal)
    worker.wait_until(lambda: mock.withdrawn_claims)
    # A busy heartbeat is repeated each second. After three, a signal no longer counts as a duplicate.
    heartbeats = len(mock.sent("heartbeat")) + 3
    worker.wait_until(lambda: len(mock.sent("heartbeat")) >= heartbeats)
    assert worker.popen.poll() is None
    worker.popen.send_signal(stop_signal)
    assert worker.wait() != 0
