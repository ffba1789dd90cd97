"""Job definitions, and the command that runs them."""

import json
import os
import signal
import subprocess
import sys
from contextlib import closing
from datetime import datetime, timedelta, timezone

import pytest

from outbox_client import Job, Outbox, enqueue_job, get_job, testing
from processes import TIMEOUT, children_of, wait_until
from servers import TOKEN

WORKER = [sys.executable, "-u", "-m", "outbox_client", "worker"]

JOBS = """
import os
from dataclasses import dataclass
from decimal import Decimal
from outbox_client import Outbox, Permanent, Snooze

app = Outbox({settings})

@app.job(queue="mail")
def double(args: "Price", job):
    return Price(args.amount * 2)

@dataclass
class Price:
    amount: Decimal

@app.job(queue="mail")
async def fail(how: str):
    raise dict(snooze=Snooze(600), permanent=Permanent("no"), retry=KeyError(1))[how]

@app.job(queue="mail")
def identify(_: None):
    return ["version 1", os.getpid()]
"""

REPORTS = """
app.queue("reports", lease=30, retry=dict(initial=0.5), keep_for="forever")

@app.cron("* * * * * *", queue="reports", timezone="Europe/Berlin", max_retries=0)
async def tick(job):
    print("tick at", job.headers["scheduled-at"])
"""


def write_jobs(outbox, extra="", **settings):
    settings = settings or {"database": outbox.url, "engine": os.environ["OUTBOX_BIN"]}
    source = JOBS.format(settings=f"schema={outbox.schema!r}, **{settings!r}") + extra
    (outbox.directory / "jobs.py").write_text(source)


def run_job(outbox, worker, job_type, payload=None):
    """Returns the job's state after its first run."""
    with closing(outbox.connect()) as conn:
        job_id = enqueue_job(conn, "mail", job_type, payload, schema=outbox.schema)
        conn.commit()

        def has_run():
            job = get_job(conn, job_id, schema=outbox.schema)
            return (job.finished_at or job.run_at) and job

        return worker.wait_until(has_run)


def test_one_command_runs_all_queues_and_replaces_only_declared_policies(outbox, start):
    # With the default delay, a failed job could run again before a stalled test has read its state.
    policy = json.dumps({"max_retries": 9, "retry": {"initial": "1h", "max": "1h"}})
    outbox.query("INSERT INTO outbox_queues (queue, job_policy) VALUES ('mail', ?)", policy)
    write_jobs(outbox, REPORTS)
    worker = start([*WORKER, "jobs:app", "--concurrency", "2"], cwd=outbox.directory)
    for job_type, payload, expected in [
        ("double", {"amount": "0.10"}, ("completed", 1, None, {"amount": "0.20"})),
        ("double", {}, ("retrying", 1, "ValueError: payload.amount: is missing", None)),
        ("fail", "snooze", ("waiting", 0, None, None)),
        ("fail", "permanent", ("failed", 1, "no", None)),
        ("from-a-newer-deployment", None, ("waiting", 0, None, None)),
    ]:
        job = run_job(outbox, worker, job_type, payload)
        assert (job.state, job.attempts, job.error and job.error.split(";")[0], job.result) == expected
    outbox.run("cancel", "--id", job.id, "--yes")
    with closing(outbox.connect()) as conn:
        assert get_job(conn, job.id, schema=outbox.schema).state == "cancelled"
    worker.wait_for("tick at 20")
    assert worker.stop() == 0
    assert "INFO outbox_client: job done" in worker.output
    policies = dict(outbox.query("SELECT queue, job_policy FROM outbox_queues"))
    assert json.loads(policies["mail"])["max_retries"] == 9
    assert json.loads(policies["reports"])["lease"] == "30s"


def test_a_shared_relay_serves_the_queues_that_declare_nothing(create_outbox, start):
    outbox = create_outbox("postgres")
    outbox.start_relay()
    book = f"""
@app.job(queue="mail")
def book(_: None, job):
    import psycopg
    with psycopg.connect({outbox.url!r}) as conn:
        job.ack(conn)
"""
    write_jobs(outbox, REPORTS + book, url=outbox.api, token=TOKEN)
    for arguments, message in [
        (["jobs:app"], "move them to the relay's configuration"),
        (["jobs:app", "--queue", "mial"], "use one of these queues: mail, reports"),
        (["jobs:Price"], "is not an Outbox"),
        (["jobs.py"], "is not MODULE:NAME"),
        (["shop.jobs:app"], "cannot find the module shop.jobs"),
    ]:
        options = {"capture_output": True, "text": True, "timeout": TIMEOUT}
        result = subprocess.run([*WORKER, *arguments], cwd=outbox.directory, check=False, **options)
        assert (result.returncode, message in result.stderr) == (2, True), result.stderr
    worker = start([*WORKER, "jobs:app", "--queue", "mail"], cwd=outbox.directory)
    assert run_job(outbox, worker, "book").state == "completed"


def test_reload_survives_a_syntax_error_and_leaves_no_worker_behind(sqlite, start):
    write_jobs(sqlite)
    path = sqlite.directory / "jobs.py"
    source = path.read_text()

    def save(text):
        # Writing in place first empties the file, which the reloader could see as a change of its own.
        draft = path.with_suffix(".draft")
        draft.write_text(text)
        draft.replace(path)

    reloader = start([*WORKER, "jobs:app", "--reload"], cwd=sqlite.directory)
    assert run_job(sqlite, reloader, "identify").result[0] == "version 1"
    save("def")
    reloader.wait_for("restarts when a file changes")
    save(source.replace("version 1", "version two"))
    assert run_job(sqlite, reloader, "identify").result[0] == "version two"
    reloader.popen.send_signal(signal.SIGINT)
    assert reloader.wait() == 0
    reloader = start([*WORKER, "jobs:app", "--reload"], cwd=sqlite.directory)
    run_job(sqlite, reloader, "identify")
    # The reloader starts its watchdog process after the worker.
    reloader.wait_until(lambda: len(children_of(reloader)) == 2)
    reloader.kill()
    wait_until(lambda: sqlite.query("SELECT relay FROM outbox_relays WHERE stopped_at IS NULL") == [])


def test_options_are_stored_and_mistakes_write_nothing(outbox):
    app = Outbox(schema=outbox.schema)

    @app.job(queue="mail", type="receipt", max_retries=3, priority=2)
    def send(order_id: int, job: Job):
        return order_id, job.event_type

    assert send(7) == (7, "receipt")
    tomorrow = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
    with closing(outbox.connect()) as conn:
        for call, message in [
            (lambda: send.enqueue(conn, "7"), "payload: expected int"),
            (lambda: send.enqueue(conn, 7, key="order-7"), "key: must be a type and an id"),
            (lambda: send.enqueue(conn, 7, key=("Order", None)), "key: must be a str, an int or a UUID"),
            (lambda: send.enqueue(conn, 7, queue="other"), "queue: is not an option"),
            (lambda: get_job(conn, "7"), "job_id: is not a UUID"),
            (lambda: app.queue("mail", retries=1), "retries: is not an option"),
            (lambda: app.job(queue="mail", type="receipt")(lambda _: None), "already has a job type"),
            (lambda: app.job(queue="mail")(lambda a, b, c: None), r"must have the parameters \(payload\)"),
            (app.run, "database: is not set"),
        ]:
            with pytest.raises((TypeError, ValueError), match=message):
                call()
        options = {"run_at": tomorrow, "key": ("Order", 7), "headers": {"a": "b"}, "idempotency_key": "7"}
        assert send.enqueue(conn, 7, priority=1, **options)
        assert send.enqueue(conn, 7, **options) is None
        (job,) = testing.enqueued(conn, schema=outbox.schema)
    assert (job.run_at, job.key, job.headers) == (tomorrow, ("Order", "7"), {"a": "b"})
    assert (job.queue, job.event_type, job.priority, job.max_retries) == ("mail", "receipt", 1, 3)
