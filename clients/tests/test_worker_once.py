"""The schedules and sinks of a Python or TypeScript worker that runs with `once`."""

import os
import signal
import socket

import pytest

from processes import engine_of
from scenarios import wait_until_done

FILE_SINK = {"out": {"type": "file", "path": "events.jsonl"}}
YEARLY = {"schedules": {"yearly": {"cron": "0 0 1 1 *", "queue": "mail", "type": "succeed"}}}


def add_events(outbox, event_type, count=1):
    for _ in range(count):
        outbox.query("UPDATE outbox_tasks SET queue = 'events' WHERE id = ?", outbox.add_job(event_type))


def delivered(outbox):
    return len((outbox.directory / "events.jsonl").read_text().splitlines())


def miss_a_tick(outbox):
    settings = [
        f"--set=schedules.yearly.{key}={value}" for key, value in YEARLY["schedules"]["yearly"].items()
    ]
    outbox.run("run", "--once", *settings)
    past = "'2020-06-01'"
    outbox.query(
        f"UPDATE outbox_schedules SET created_at = {past}, last_tick = {past}, "
        f"checked_until = {past}, revision = revision + 1"
    )


def test_once_runs_the_jobs_of_a_fan_out_and_delivers_their_events(outbox, start_worker):
    add_events(outbox, "copy", 3)
    limit = {"rate_limit": "5/s", "rate_burst": 1}
    queues = {"events": {"fan_out": {"mail": True}, **limit}, "copies": {"sink": "out", **limit}}
    worker = start_worker(None, database=outbox, once=True, config={"queues": queues, "sinks": FILE_SINK})
    assert worker.wait() == 0
    assert delivered(outbox) == 3


def test_once_waits_for_the_suspects_that_it_has_deferred(sqlite, start_worker):
    jobs = [sqlite.add_job("succeed") for _ in range(3)]
    sqlite.query("UPDATE outbox_tasks SET lost_count = 2")
    assert start_worker(None, database=sqlite, once=True, concurrency=3).wait() == 0
    assert [sqlite.row(job_id, "status") for job_id in jobs] == [("PUBLISHED",)] * 3


def test_once_runs_its_jobs_and_then_fails_if_a_sink_is_down(sqlite, start_worker):
    job_id = sqlite.add_job("copy")
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{refusing.getsockname()[1]}"
        sink = {"type": "http", "url": url, "allow_private_addresses": True}
        config = {"queues": {"copies": {"sink": "out"}}, "sinks": {"out": sink}}
        worker = start_worker(None, database=sqlite, once=True, config=config)
        assert worker.wait() == 1
    assert "WorkerError: some due events were not delivered" in worker.output
    wait_until_done(worker, sqlite, job_id)


def test_a_drain_outlasts_its_engine_and_ends_at_a_signal(sqlite, start_worker):
    add_events(sqlite, "limited", 2)
    config = {"queues": {"events": {"sink": "out", "rate_limit": "1/h"}}, "sinks": FILE_SINK}
    worker = start_worker(None, database=sqlite, once=True, config=config)
    wait_until_done(worker, sqlite, sqlite.add_job("succeed"))
    os.kill(engine_of(worker), signal.SIGKILL)
    worker.wait_for("restarting")
    wait_until_done(worker, sqlite, sqlite.add_job("succeed"))
    assert worker.stop() == 0


@pytest.mark.parametrize(
    ("statement", "code", "runs"), [("PERFORM pg_sleep(0.5)", 0, 1), ("RAISE 'no'", 1, 0)]
)
def test_once_runs_a_due_tick_or_fails(create_outbox, start_worker, statement, code, runs):
    outbox = create_outbox("postgres")
    miss_a_tick(outbox)
    outbox.query(
        f"CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {statement}; RETURN NEW; END$$"
    )
    outbox.query("CREATE TRIGGER hook BEFORE INSERT ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION hook()")
    worker = start_worker(None, database=outbox, once=True, config=YEARLY)
    assert worker.wait() == code
    assert ("WorkerError: cannot fire schedule" in worker.output) == bool(code)
    assert outbox.count("outbox_tasks WHERE status = 'PUBLISHED'") == runs
