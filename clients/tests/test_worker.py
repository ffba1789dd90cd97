"""Both workers against a real relay."""

import json
import signal

import pytest

from servers import TOKEN


@pytest.fixture
def sqlite(create_outbox):
    return create_outbox("sqlite")


def wait_until_done(worker, outbox, job_id):
    worker.wait_until(lambda: outbox.row(job_id, "status") == ("PUBLISHED",))
    assert outbox.row(job_id, "retry_count, lost_count") == (0, 0)


def wait_for_error(worker, outbox, job_id):
    has_error = "CASE WHEN status <> 'PROCESSING' THEN last_error END"
    return worker.wait_until(lambda: outbox.row(job_id, has_error)[0])


def test_each_way_to_end_a_handler_has_its_outcome(outbox, start_worker):
    outbox.start_relay()
    types = ["succeed", "fail", "permanent", "snooze", "unknown", "generator"]
    jobs = {job_type: outbox.add_job(job_type) for job_type in types}
    outbox.query("UPDATE outbox_tasks SET lost_count = 2 WHERE id = ?", jobs["snooze"])
    worker = start_worker(outbox.api, concurrency=3)
    wait_until_done(worker, outbox, jobs["succeed"])
    for job_type, error in [("fail", "Error: broken"), ("unknown", "no handler"), ("generator", "generator")]:
        assert error in wait_for_error(worker, outbox, jobs[job_type])
        assert outbox.row(jobs[job_type], "status")[0] != "FAILED"
    assert wait_for_error(worker, outbox, jobs["permanent"]) == "no such user"
    assert outbox.row(jobs["permanent"], "status") == ("FAILED",)
    wait_for_error(worker, outbox, jobs["snooze"])
    reasons = [reason for (reason,) in outbox.query("SELECT reason FROM outbox_snoozes")]
    assert reasons == ["the mail server is down"]
    traces = [error for (error,) in outbox.query("SELECT error FROM outbox_tries") if "no handler" in error]
    assert "execution." in traces[0]
    assert "\n" not in wait_for_error(worker, outbox, jobs["unknown"])
    assert outbox.row(jobs["snooze"], "status, retry_count, lost_count") == ("PENDING", 0, 0)
    assert worker.stop() == 0


def test_an_outcome_survives_a_relay_restart(outbox, start_worker, release):
    relay = outbox.start_relay()
    finished, running = outbox.add_job("wait"), outbox.add_job("wait")
    worker = start_worker(outbox.api, concurrency=3, lease=600)
    worker.wait_until(lambda: worker.output.count("started") == 2)
    relay.kill()
    release(finished)
    worker.wait_for("cannot record a job's outcome; retrying")
    outbox.start_relay()
    wait_until_done(worker, outbox, finished)
    release(running)
    wait_until_done(worker, outbox, running)
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    assert worker.output.count("started") == 2
    assert worker.stop() == 0


def test_leases_are_kept_while_a_handler_blocks(outbox, start_worker, release):
    outbox.start_relay()
    blocking = outbox.add_job("ignore_cancellation")
    worker = start_worker(outbox.api, concurrency=2, lease=4)
    worker.wait_for("started")
    # This job arrives while the event loop is blocked.
    waiting = outbox.add_job("succeed")
    three_leases = "interval '12 seconds'" if outbox.is_postgres else "12000"

    def both_are_renewed_for_three_leases():
        assert outbox.query("SELECT max(lost_count) FROM outbox_tasks") == [(0,)]
        return outbox.count(f"outbox_claims WHERE lease_until - claimed_at > {three_leases}") == 2

    worker.wait_until(both_are_renewed_for_three_leases)
    release(blocking)
    wait_until_done(worker, outbox, blocking)
    wait_until_done(worker, outbox, waiting)
    assert worker.output.count("started") == 1


def test_payloads_are_unchanged_and_commit_with_the_ack(outbox, start_worker):
    payloads = [
        '{"big":[9007199254740993,-123456789012345678901234567890],"__proto__":18446744073709551615}',
        '["é📦\\u0000\\ud800","\\\\","\\" 9007199254740993",0.1,1e+20,0.30000000000000004,-0.0]',
        "9007199254740993",
        '"NaN"',
        "false",
        b"\x00\xff",
        b"",
        None,
    ]
    outbox.start_relay()
    worker = start_worker(outbox.api, database=outbox)
    for payload in payloads:
        wait_until_done(worker, outbox, outbox.add_job("copy", payload))
    assert outbox.payloads("copies") == payloads
    uncommitted = outbox.add_job("copy_without_commit")
    assert "ack was not committed" in wait_for_error(worker, outbox, uncommitted)
    assert outbox.payloads("copies") == payloads


def test_an_extreme_payload_does_not_affect_other_jobs(sqlite, start_worker):
    sqlite.start_relay()
    extreme = [sqlite.add_job("succeed", text) for text in ["[" * 100_000 + "]" * 100_000, "1" * 5000]]
    ordinary = sqlite.add_job("copy", payload := json.dumps({"payload": ['"],', {}]}, separators=(",", ":")))
    worker = start_worker(sqlite.api, concurrency=3, database=sqlite)
    wait_until_done(worker, sqlite, ordinary)
    assert sqlite.payloads("copies") == [payload]
    for job_id in extreme:
        ended = "status = 'PUBLISHED' OR last_error LIKE '%cannot decode the payload%'"
        worker.wait_until(lambda job_id=job_id, ended=ended: sqlite.row(job_id, ended)[0])


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_shutdown_requeues_jobs_after_the_grace_period(sqlite, start_worker, stop_signal):
    sqlite.start_relay()
    job_id = sqlite.add_job("wait")
    worker = start_worker(sqlite.api, concurrency=2, grace=0.1)
    worker.wait_for("started")
    worker.popen.send_signal(stop_signal)
    assert worker.wait() == 0
    assert f"cancelled {job_id}" in worker.output
    assert sqlite.row(job_id, "status, retry_count, lost_count") == ("PENDING", 0, 0)


def test_an_operator_cancels_a_running_job(outbox, start_worker):
    outbox.start_relay()
    job_id = outbox.add_job("block")
    worker = start_worker(outbox.api, lease=6)
    worker.wait_for("started")
    outbox.run("cancel", "--running", "--id", job_id)
    worker.wait_for(f"cancelled {job_id}")
    worker.wait_for("an operator cancelled")
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    assert outbox.count("outbox_claims") == 0
    assert outbox.row(job_id, "status") == ("FAILED",)


def test_a_wrong_token_or_queue_stops_the_worker(sqlite, start_worker):
    sqlite.start_relay()
    for options, messages in [
        ({"token": f"wrong-{TOKEN}"}, ["HTTP 401", "token_file"]),
        ({"queue": "a/b?é"}, ["HTTP 404", "a/b?é", "workers = true"]),
    ]:
        worker = start_worker(sqlite.api, **options)
        assert worker.wait() == 1
        assert all(message in worker.output for message in ["WorkerError", *messages])
        assert TOKEN not in worker.output
