"""Job definitions, and the command that runs them."""

import json
import os
import signal
import subprocess
import sys
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial

import pydantic
import pytest

from outbox_client import Job, Outbox, WorkerError, enqueue_job, get_job, testing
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


def run_once(outbox, **policy):
    app = Outbox(database=outbox.url, engine=os.environ["OUTBOX_BIN"])
    app.queue("mail", **policy)

    @app.job(queue="mail")
    def ping():
        pass

    app.run(once=True)
    [(stored,)] = outbox.query("SELECT job_policy FROM outbox_queues WHERE queue = 'mail'")
    return json.loads(stored)


def test_a_queue_without_settings_keeps_its_stored_policy(sqlite):
    assert run_once(sqlite)["on_failed"] == "block"
    declared = run_once(sqlite, on_failed="skip", keep_for="30days")
    assert declared["on_failed"] == "skip"
    assert run_once(sqlite) == declared


def test_a_retention_of_zero_is_rejected_if_it_could_mean_no_limit(sqlite):
    for name, zero in [("keep_for", 0), ("failed_keep_for", 0), ("failed_keep_for", timedelta(0))]:
        with pytest.raises(WorkerError, match=rf"queues\.mail\.{name} .* is 0"):
            run_once(sqlite, **{name: zero})
    for zero in ["0s", timedelta(0)]:
        assert run_once(sqlite, keep_for=zero)["keep_for"] == "0s"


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
    tomorrow = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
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


@pytest.mark.filterwarnings("error")
def test_an_optional_parameter_gets_the_job_only_by_its_name_or_annotation():
    def by_name(_, job=None):
        return job

    def by_annotation(_, context: Job | None = None):
        return context

    def by_postponed_annotation(_, context: "Optional[Job]" = None):  # noqa: F821, UP037
        return context

    def by_deferred_annotation(_, context: Optional[Job] = None):  # noqa: F821
        return context

    type MaybeJob = Job | None

    def by_alias(_, context: MaybeJob = None):
        return context

    def close_account(_, erase_data: bool = False):
        return erase_data

    app = Outbox()
    annotated = [by_annotation, by_postponed_annotation, by_deferred_annotation, by_alias]
    for function in [by_name, *annotated, lambda _, required: required]:
        assert isinstance(app.job(queue="mail")(function)(7), Job)
    assert app.job(queue="mail")(close_account)(7) is False
    app.cron("@daily", queue="mail", name="purge")(lambda dry_run=False: dry_run)
    assert app._handlers["mail"]["purge"].function(Job.for_test()) is False


def test_an_annotation_can_name_a_class_that_is_defined_later_or_only_for_a_type_checker(sqlite):
    app = Outbox()

    @app.job(queue="mail")
    def total(prices: list[Price] | None, job: Job) -> OnlyForTypeChecker:  # noqa: F821
        return sum(price.cents for price in prices)

    @app.job(queue="mail")
    def unresolved(price: OnlyForTypeChecker):  # noqa: F821
        pass

    def scale(factor, price: Price):
        return factor * price.cents

    double = app.job(queue="mail", type="double")(partial(scale, 2))

    @dataclass
    class Price:
        cents: int

    with closing(sqlite.connect()) as conn:
        with pytest.raises(TypeError, match="unresolved: cannot resolve the payload's annotation"):
            unresolved.enqueue(conn, 1)
        total.enqueue(conn, [Price(1), Price(2)])
        double.enqueue(conn, Price(4))
        assert [job.result for job in testing.drain(app, conn)] == [3, 8]


def test_a_job_needs_no_payload(sqlite):
    app = Outbox()

    @app.job(queue="mail")
    def bare():
        return "bare"

    @app.job(queue="mail")
    def with_job(job: Job):
        return job.attempt

    assert (bare(), with_job(), with_job(Job.for_test(attempt=3))) == ("bare", 1, 3)
    with closing(sqlite.connect()) as conn:
        with pytest.raises(TypeError, match="payload: expected None"):
            bare.enqueue(conn, 7)
        bare.enqueue(conn)
        with_job.enqueue(conn)
        assert [job.result for job in testing.drain(app, conn)] == ["bare", 1]


def test_many_jobs_are_stored_like_single_ones_or_not_at_all(outbox):
    send = Outbox(schema=outbox.schema).job(queue="mail", type="send", max_retries=3)(lambda _: None)
    payloads = [None, "%s ? $1 \0 \ud800 é \\u0000", {"a": [2**70, 0.1]}, *range(3000)]
    run_at = datetime.now(UTC) + timedelta(days=1)
    options = {"key": ("Order", 7), "headers": {"a": "b"}, "run_at": run_at, "priority": -2}
    with closing(outbox.connect()) as conn:
        for arguments, extra, message in [
            ([1, object()], {}, r"payloads\[1\]: "),
            ("text", {}, "payloads: must be a list"),
            (pydantic.create_model("User", id=(int, 1))(), {}, "payloads: must be a list"),
            ([1], {"idempotency_key": "a"}, "idempotency_key: is not an option"),
            ([1], {"unique_key": "a"}, "unique_key: is not an option"),
        ]:
            with pytest.raises(TypeError, match=message):
                send.enqueue_many(conn, arguments, **extra)
        assert send.enqueue_many(conn, []) == []
        send.enqueue(conn, None, **options)
        job_ids = send.enqueue_many(conn, iter(payloads), **options)
        single, *jobs = testing.enqueued(conn, schema=outbox.schema)
    assert [(job.id, job.payload) for job in jobs] == list(zip(job_ids, payloads, strict=True))
    assert replace(jobs[0], id=single.id, created_at=single.created_at) == single


def test_once_runs_the_jobs_that_other_queues_enqueue_and_waits_for_a_rate_limit(outbox, start):
    connect = (
        f"psycopg.connect({outbox.url!r})"
        if outbox.is_postgres
        else "sqlite3.connect('outbox.db', timeout=30)"
    )
    chain = f"""
import psycopg, sqlite3
app.queue("steps", rate_limit="2/s", rate_burst=1)

def connect():
    return {connect}

@app.job(queue="mail")
def begin():
    with connect() as conn:
        step.enqueue_many(conn, range(3))

@app.job(queue="steps")
def step(number: int):
    with connect() as conn:
        identify.enqueue(conn, None)
"""
    write_jobs(outbox, chain)
    outbox.add_job("begin")
    outbox.add_job("fail", '"snooze"')
    assert start([*WORKER, "jobs:app", "--once"], cwd=outbox.directory).wait() == 0
    assert outbox.query("SELECT event_type FROM outbox_tasks WHERE status <> 'PUBLISHED'") == [("fail",)]
    assert outbox.count() == 8
