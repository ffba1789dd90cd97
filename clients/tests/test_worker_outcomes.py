"""What the handlers of all workers receive, and how their results are recorded."""

import json

from scenarios import all_workers, wait_for_error, wait_until_done, wait_until_started

pytestmark = all_workers


def test_a_handler_receives_the_fields_of_its_job(sqlite, serve):
    job_id = sqlite.add_job("show")
    sqlite.query(
        "UPDATE outbox_tasks SET aggregate_type = 'User', aggregate_id = '42', headers = ?, "
        "retry_count = 2, lost_count = 1, created_at = 1799139600250",
        json.dumps({"tenant": "acme"}),
    )
    worker = serve(sqlite)
    worker.wait_until(lambda: sqlite.row(job_id, "status") == ("PUBLISHED",))
    assert "mail show User 42 acme 3 6 1\n" in worker.output
    assert "created 1799139600.25" in worker.output


def test_each_way_to_end_a_handler_has_its_outcome(outbox, serve, language):
    errors = {"fail": "Error: broken", "fail_with_cause": "cannot send the mail", "unknown": "no handler"}
    if language in ("python", "typescript"):
        errors["generator"] = "generator"
    jobs = {job_type: outbox.add_job(job_type) for job_type in ["succeed", "permanent", "snooze", *errors]}
    outbox.query("UPDATE outbox_tasks SET lost_count = 2 WHERE id = ?", jobs["snooze"])
    # A worker may snooze a job of an unknown type until it is an hour old.
    day = "interval '1 day'" if outbox.is_postgres else 86_400_000
    outbox.query(f"UPDATE outbox_tasks SET created_at = created_at - {day} WHERE id = ?", jobs["unknown"])
    worker = serve(outbox, concurrency=3)
    wait_until_done(worker, outbox, jobs["succeed"])
    for job_type, error in errors.items():
        assert error in wait_for_error(worker, outbox, jobs[job_type])
        assert outbox.row(jobs[job_type], "status")[0] != "FAILED"
    assert wait_for_error(worker, outbox, jobs["permanent"]) == "no such user"
    assert outbox.row(jobs["permanent"], "status") == ("FAILED",)
    wait_for_error(worker, outbox, jobs["snooze"])
    assert outbox.query("SELECT reason FROM outbox_snoozes") == [("the mail server is down",)]
    assert outbox.row(jobs["snooze"], "status, retry_count, lost_count") == ("PENDING", 0, 0)

    def details(message):
        return next(error for (error,) in outbox.query("SELECT error FROM outbox_tries") if message in error)

    assert "connection refused" in details("cannot send the mail")
    if language != "rust":
        assert "worker." in details("cannot send the mail"), "the stack trace is missing"
    assert "\n" not in wait_for_error(worker, outbox, jobs["unknown"])
    assert worker.stop() == 0


def test_payloads_are_unchanged_and_commit_with_the_ack(outbox, serve, language):
    payloads = [
        '{"big":[9007199254740993,-123456789012345678901234567890],"__proto__":18446744073709551615}',
        '["é📦\\u0000\\ud800","\\\\","\\" 9007199254740993",0.1,1e+20,0.30000000000000004,-0.0]',
        "9007199254740993",
        '"NaN"',
        "false",
    ]
    # Rust handlers take only JSON.
    if language != "rust":
        payloads += [b"\x00\xff", b"", None]
    worker = serve(outbox)
    for payload in payloads:
        wait_until_done(worker, outbox, outbox.add_job("copy", payload))
    assert outbox.payloads("copies") == payloads
    uncommitted = outbox.add_job("copy_without_commit")
    assert "ack was not committed" in wait_for_error(worker, outbox, uncommitted)
    assert outbox.payloads("copies") == payloads


def test_an_ack_with_a_stale_token_discards_the_writes(outbox, serve, release):
    job_id = outbox.add_job("work_and_copy")
    worker = serve(outbox)
    wait_until_started(worker, job_id)
    outbox.run("cancel", "--running", "--id", job_id)
    release(job_id)
    worker.wait_until(lambda: outbox.count("outbox_claims") == 0)
    assert "ack failed" in worker.output
    assert "outbox_lease_lost" in worker.output
    assert outbox.payloads("copies") == []


def test_an_extreme_payload_does_not_affect_other_jobs(sqlite, serve):
    extreme = [sqlite.add_job("succeed", text) for text in ["[" * 100_000 + "]" * 100_000, "1" * 5000]]
    ordinary = sqlite.add_job("copy", payload := json.dumps({"payload": ['"],', {}]}, separators=(",", ":")))
    worker = serve(sqlite, concurrency=3)
    wait_until_done(worker, sqlite, ordinary)
    assert sqlite.payloads("copies") == [payload]
    for job_id in extreme:
        ended = "status = 'PUBLISHED' OR last_error LIKE '%cannot decode the payload%'"
        worker.wait_until(lambda job_id=job_id, ended=ended: sqlite.row(job_id, ended)[0])
