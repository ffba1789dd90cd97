"""What only the Python worker has. The scenarios that all workers share are in test_worker_*.py."""

import asyncio
import contextvars
import functools
import json
import logging
import os
import platform
import signal
import socket
import sys
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest
import sqlalchemy

from mock_relay import MockRelay
from outbox_client import Job, Permanent, Snooze, Worker, WorkerError, _connection, enqueue_job
from outbox_client._api import Api
from outbox_client._database_url import engine_url
from outbox_client._group import WorkerGroup
from outbox_client._handler import Handler
from processes import TIMEOUT, children_of, free_port, freeze, wait_until

PRELUDE = """
import asyncio, logging, os, sys, time
from outbox_client import Worker
logging.basicConfig(level=logging.INFO)
"""


@pytest.fixture
def run_program(start, tmp_path):
    def run(source, *arguments):
        program = PRELUDE + textwrap.dedent(source)
        return start([sys.executable, "-u", "-c", program, *map(str, arguments)], cwd=tmp_path)

    return run


@contextmanager
def running(worker):
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(worker.run)
        try:
            yield lambda condition: wait_until(lambda: condition() or (result.done() and result.result()))
        finally:
            worker.stop()
        result.result()


def reports(mock, action):
    return {item.pop("token").removesuffix(".1"): item for item in map(dict, mock.sent(action))}


def test_middleware_wraps_every_kind_of_handler_and_each_job_is_logged(mock, caplog):
    worker, tenant, seen = Worker(mock.url, "mail"), contextvars.ContextVar("tenant"), []

    @worker.use
    @contextmanager
    def outer(job):
        token = tenant.set(job.event_type)
        try:
            yield
        except KeyError:
            raise Snooze(5, "translated") from None
        finally:
            tenant.reset(token)

    @worker.use
    @contextmanager
    def inner(job):
        seen.append(f"before {tenant.get()}")
        yield
        seen.append("after")

    async def record(job):
        await asyncio.sleep(0)
        seen.append(f"in {tenant.get()}")
        return "s3cret"

    worker.handler("plain")(lambda job: seen.append(f"in {tenant.get()}"))
    worker.handler("async")(record)
    worker.handler("wrapped")(lambda job: record(job))
    worker.handler("raising")(lambda job: {}["key"])
    kinds = ["plain", "async", "wrapped"]
    done, snoozed = [mock.add_job(kind, payload="s3cret") for kind in kinds], mock.add_job("raising")
    with caplog.at_level(logging.INFO), running(worker) as wait:
        wait(lambda: mock.sent("snooze"))
    assert seen[:-1] == [step for kind in kinds for step in (f"before {kind}", f"in {kind}", "after")]
    assert reports(mock, "ack") == {job_id: {} for job_id in done}
    lines = [line.split(" type=")[0] for line in caplog.messages if line.startswith("job ")]
    assert lines == [*(f"job done: id={job_id}" for job_id in done), f"job snoozed: id={snoozed}"]
    assert "s3cret" not in caplog.text

    async def async_middleware(job):
        yield

    for wrong in [None, asynccontextmanager(async_middleware), inner.__wrapped__, record]:
        with pytest.raises(TypeError, match=r"middleware: .*contextlib\.contextmanager"):
            worker.use(wrong)


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_middleware_that_suppresses_an_exception_does_not_complete_the_job(mock, kind):
    worker, seen = Worker(mock.url, "mail"), []

    @worker.use
    @contextmanager
    def report(job):
        try:
            yield
        except Exception as error:
            seen.append(type(error))

    worker.use(lambda job: suppress(Exception))

    def plain(job):
        raise {"fail": KeyError(1), "snooze": Snooze(5), "permanent": Permanent("no")}[job.payload]

    async def asynchronous(job):
        plain(job)

    worker.handler("run")(plain if kind == "plain" else asynchronous)
    failed, snoozed, dead = (mock.add_job("run", payload=how) for how in ["fail", "snooze", "permanent"])
    with running(worker) as wait:
        wait(lambda: len(mock.answered) == 3)
    assert {job_id: item["permanent"] for job_id, item in reports(mock, "nack").items()} == {
        failed: False,
        dead: True,
    }
    assert list(reports(mock, "snooze")) == [snoozed]
    assert seen == [KeyError, Snooze, Permanent]


def test_an_exception_group_of_one_outcome_has_that_outcome(mock):
    worker, seen = Worker(mock.url, "mail"), []
    # Each case has a group's members, and the exception that decides the outcome.
    cases = [
        ([Permanent("first"), ExceptionGroup("inner", [Permanent("second")])], Permanent),
        ([Snooze(5), Snooze(60), Snooze(7)], Snooze),
        ([Permanent("no"), KeyError(1)], ExceptionGroup),
        ([Permanent("no"), Snooze(5)], ExceptionGroup),
    ]

    @worker.use
    @contextmanager
    def record(job):
        with pytest.raises(Exception) as raised:  # noqa: PT011
            yield
        seen.append(raised.type)

    @worker.handler("run")
    async def run(job):
        raise ExceptionGroup("unhandled errors in a TaskGroup", cases[job.payload][0])

    dead, snoozed, *retried = (mock.add_job("run", payload=index) for index in range(len(cases)))
    with running(worker) as wait:
        wait(lambda: len(mock.answered) == len(cases))
    assert seen == [kind for _, kind in cases]
    nacks = reports(mock, "nack")
    assert nacks.pop(dead) == {"error": "first", "permanent": True}
    assert [nacks[job_id]["permanent"] for job_id in retried] == [False, False]
    assert reports(mock, "snooze") == {snoozed: {"delay_seconds": 60}}


def test_only_a_failure_that_makes_a_dead_letter_is_logged_as_an_error(mock, caplog):
    worker = Worker(mock.url, "mail", timeout=3600)
    worker.handler("divide")(lambda job: 1 / 0)

    @worker.handler("permanent")
    def permanent(job):
        raise Permanent("no such user")

    async def hang(job):
        await asyncio.Event().wait()

    worker._handlers["hang"] = Handler(hang, timeout=0.01)
    for job_type, attempt in [("divide", 5), ("divide", 6), ("permanent", 1), ("hang", 5), ("hang", 6)]:
        mock.add_job(job_type, attempt=attempt)
    with running(worker) as wait:
        wait(lambda: len(mock.sent("nack")) == 5)
    assert [(record.levelname, record.exc_info and record.exc_info[0]) for record in caplog.records] == [
        ("WARNING", ZeroDivisionError),
        ("ERROR", ZeroDivisionError),
        ("ERROR", Permanent),
        ("WARNING", None),
        ("ERROR", None),
    ]


def test_a_result_is_stored_whole_or_replaced_by_the_cause(mock, caplog):
    worker = Worker(mock.url, "mail", concurrency=10, store_results=True)
    results = [{"a": [1]}, "é" * 32767, None, "é" * 32767 + "x", {"s3cret"}, float("nan"), "\ud800"]
    worker.handler("echo")(lambda job: results[job.payload])
    jobs = [mock.add_job("echo", payload=index) for index in range(len(results))]
    with running(worker) as wait:
        wait(lambda: len(mock.sent("ack")) == len(jobs))
    stored = [reports(mock, "ack")[job_id].get("result") for job_id in jobs]
    assert stored[:3] == ['{"a":[1]}', f'"{results[1]}"', None]
    assert [receipt.split(";")[0] for receipt in stored[3:]] == [
        "result not stored: it has 65537 bytes, at most 65536 are allowed",
        "result not stored: TypeError while encoding a set",
        "result not stored: ValueError while encoding a float",
        "result not stored: UnicodeEncodeError while encoding a str",
    ]
    assert caplog.text.count("cannot store a job's result") == 4
    assert "s3cret" not in caplog.text


def test_an_error_message_includes_causes_and_groups(mock):
    worker = Worker(mock.url, "mail")

    @worker.handler("fail")
    def fail(job):
        error = RuntimeError("cannot send")
        error.__cause__ = ConnectionRefusedError("port 25")
        error.__cause__.__cause__ = error
        raise ExceptionGroup("tasks", [KeyError("user"), error])

    mock.add_job("fail")
    with running(worker) as wait:
        wait(lambda: mock.sent("nack"))
    assert mock.sent("nack")[0]["error"].split("\f")[0].split("; caused by ") == [
        "ExceptionGroup: tasks (2 sub-exceptions)",
        "KeyError: 'user'",
        "RuntimeError: cannot send",
        "ConnectionRefusedError: port 25",
    ]


def test_outcomes_are_batched_within_the_relays_size_limit(mock):
    async def fail(job):
        raise RuntimeError("📦" * 10_000)

    # The worker repeats all busy outcomes together.
    mock.responses["nack"] = ["busy"]
    tokens = [f"{mock.add_job('fail')}.1" for _ in range(30)]
    worker = Worker(mock.url, "mail", concurrency=30)
    worker.handler("fail")(fail)
    with running(worker) as wait:
        wait(lambda: all(sum(item["token"] == token for item in mock.answered) >= 2 for token in tokens))
        mock.responses["nack"] = ["ok"]
    counts, sizes = zip(*mock.report_sizes, strict=True)
    assert max(counts) > 1
    assert max(sizes) <= 1024 * 1024


def test_a_job_for_a_test_needs_no_relay_or_database():
    noon = datetime(2027, 1, 5, 12, tzinfo=timezone(timedelta(hours=2)))
    job = Job.for_test(b"\xff", event_type="welcome", attempt=3, created_at=noon)
    job.ack(None)
    asyncio.run(job.ack_async(None))
    assert (job.payload, job.event_type, job.attempt, job.created_at) == (b"\xff", "welcome", 3, noon)
    assert (job.cancelled, Job.for_test(cancelled=True).cancelled) == (False, True)


def test_a_job_for_a_test_takes_its_tenant_from_the_header():
    assert Job.for_test(headers={"x-outbox-source": "acme"}).tenant == "acme"
    assert Job.for_test().tenant is None


def test_an_idle_connection_is_replaced_and_uses_keepalive(mock):
    with closing(Api(_connection.Relay(_connection.Address(mock.url), None))) as api:
        api.report("ack", [{"token": "a"}])
        assert api._http.sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        mock.drop_connections()
        time.sleep(_connection._IDLE_TIMEOUT)
        assert api.report("ack", [{"token": "b"}]) == {"b": "ok"}
    assert mock.dropped == []


def test_several_queues_share_an_engine_with_their_timeouts_policies_and_schedules(outbox, caplog):
    async def hang(job):
        await asyncio.Event().wait()

    def ack(job):
        with closing(outbox.connect()) as conn, conn:
            conn.execute("SELECT 1" if outbox.is_postgres else "BEGIN IMMEDIATE")
            job.ack(conn)

    group = WorkerGroup(
        {"mail": {"hang": Handler(hang, timeout=0.1), "ack": Handler(ack)}, "reports": {}},
        [],
        database=outbox.url.replace("postgresql:", "postgresql+asyncpg:"),
        schema=outbox.schema,
        engine=os.environ["OUTBOX_BIN"],
        config={
            "queues": {"mail": {"max_retries": 0, "lease": timedelta(seconds=30)}},
            "schedules": {"nightly": {"cron": "30 2 * * *", "queue": "reports"}},
        },
        snoozes_unknown_types=True,
        fallback=lambda queue, _: Handler(lambda job: 7, None, json.dumps) if queue == "reports" else None,
    )
    hung, acked, new, old = (outbox.add_job(job_type) for job_type in ["hang", "ack", "new", "old"])
    two_hours = "interval '2 hours'" if outbox.is_postgres else 7_200_000
    outbox.query(f"UPDATE outbox_tasks SET created_at = created_at - {two_hours} WHERE id = ?", old)
    with closing(outbox.connect()) as conn, conn:
        report = enqueue_job(conn, "reports", "build", schema=outbox.schema)
    with running(group) as wait:
        # A count of the finished jobs would include the schedule's job at 02:30.
        for job_id in [hung, acked, old, report]:
            wait(lambda job_id=job_id: outbox.row(job_id, "status IN ('FAILED', 'PUBLISHED')")[0])
        wait(lambda: outbox.count("outbox_snoozes") and outbox.count("outbox_schedules"))
    assert outbox.row(hung, "status, last_error") == ("FAILED", "timed out after 0.1s")
    assert outbox.row(acked, "status") == ("PUBLISHED",)
    assert outbox.row(new, "status, retry_count") == ("PENDING", 0)
    assert outbox.query("SELECT reason FROM outbox_snoozes") == [("no handler for job type 'new'",)]
    assert "snoozing a job of an unknown type" in caplog.text
    assert "no handler for job type 'old'" in outbox.row(old, "last_error")[0]
    assert outbox.row(report, "receipt") == ("7",)


def test_the_urls_of_applications_are_converted(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path, asyncpg = tmp_path / "app.db", "postgresql+asyncpg://me:s3cret@db/shop?ssl=verify-full"
    for database in [asyncpg, sqlalchemy.make_url(asyncpg)]:
        assert engine_url(database) == "postgres://me:s3cret@db/shop?ssl=verify-full"
    relative = ["app.db", "sqlite:app.db", "sqlite://app.db", "sqlite:///app.db", "sqlite:///./app.db"]
    absolute = [path, f"sqlite://{path}", f"sqlite:///{path}"]
    for database in [*relative, *absolute, "sqlite+aiosqlite:///app.db?timeout=5"]:
        assert engine_url(database) == f"sqlite://{path}"
    assert engine_url("50% a?.db") == f"sqlite://{tmp_path}/50%25%20a%3F.db"


def test_wrong_engine_options_name_the_option_without_revealing_secrets():
    urls = [
        "oracle://me:s3cret@db/shop",
        "host=db password=s3cret",
        "me:s3cret@db/shop",
        "sqlite:///:memory:",
    ]
    for options, name in [
        *(({"database": url}, "database") for url in [*urls, "", 7, None]),
        ({"url": "postgres://me:s3cret@db/shop", "database": None}, "url"),
        ({"url": "http://127.0.0.1:9466"}, "database"),
        ({"queue": None}, "queue"),
        ({"token": "s3cret"}, "token"),
        ({"schema": "jobs"}, "schema"),
        ({"config": "outbox.toml"}, "config"),
        ({"database": "postgres://db/shop", "schema": "*", "config": {"store": {"url": "s3cret"}}}, "schema"),
        ({"database": "mysql://me:s3cret@db/shop"}, "config"),
        ({"database": "mysql://db/shop?password=s3cret"}, "database"),
        ({"database": "mysql://db/shop", "schema": "jobs", "config": {"store": {"url": "s3cret"}}}, "schema"),
        ({"config": {"sinks": {"s3cret"}}}, "config"),
    ]:
        with pytest.raises((TypeError, ValueError), match=f"^{name}: ") as raised:
            Worker(**{"database": "app.db", "queue": "mail"} | options)
        assert "s3cret" not in str(raised.value)


def test_the_binary_comes_from_the_option_then_the_package_then_path(tmp_path, monkeypatch):
    def install(name, script):
        (path := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
        return path

    def error(**options):
        worker = Worker(database=tmp_path / "app.db", queue="mail", **options)
        worker.handler("any")(print)
        with pytest.raises(WorkerError) as raised:
            worker.run()
        return str(raised.value)

    # On a platform without a build, the package has no script.
    install("venv/site/outbox_engine-0.1.1.dist-info/METADATA", "")
    record = install("venv/site/outbox_engine-0.1.1.dist-info/RECORD", "")
    record.write_text("")
    monkeypatch.syspath_prepend(tmp_path / "venv/site")
    monkeypatch.setenv("PATH", str(tmp_path / "path"))
    no_binary = f"has none that runs on this platform (Linux {platform.machine()} glibc"
    assert no_binary in error()
    assert "pip install" not in error()
    # The environment's scripts are on PATH too.
    monkeypatch.setenv("PATH", f"{tmp_path}/venv/bin:{tmp_path}/path")
    install("venv/bin/outbox", "echo 'GLIBC_2.34 not found' >&2; exit 1")
    record.write_text("../bin/outbox,,\n")
    assert no_binary in error()
    assert f"{install('path/outbox', 'exit 2')} is too old" in error()
    install("venv/bin/outbox", "[ $1 = --version ] && exit; echo 'out of memory' >&2; exit 1")
    assert "exited with code 1 after logging: out of memory" in error()
    assert "is another program" in error(engine=install("other", "echo hello; read a; read b"))
    assert "is not an executable file" in error(engine=tmp_path / "missing")


def test_a_frozen_engine_is_replaced_until_it_cannot_be_restarted(sqlite, tmp_path, caplog):
    binary, pid = tmp_path / "engine", tmp_path / "pid"
    binary.write_text(f'#!/bin/sh\necho $$ >"{pid}"\nexec "$OUTBOX_BIN" "$@"\n')
    binary.chmod(0o755)
    worker = Worker(database=sqlite.path, queue="mail", engine=binary)
    worker.handler("freeze")(lambda job: freeze(int(pid.read_text())))
    caplog.set_level(logging.INFO)
    job_id = sqlite.add_job("freeze")
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(worker.run)
        try:
            # The row changes before the worker has the response to its ack, so wait for the log instead.
            wait_until(lambda: "job done" in caplog.text or result.done())
            assert sqlite.row(job_id, "status, lost_count") == ("PUBLISHED", 0)
            binary.unlink()
            os.kill(int(pid.read_text()), signal.SIGKILL)
            with pytest.raises(WorkerError, match=r"cannot restart the engine.*No such file"):
                result.result(TIMEOUT)
        finally:
            worker.stop()
    assert "restarting the engine: cause='it does not respond'" in caplog.text


def test_an_engine_that_cannot_start_explains_why_and_can_be_stopped(sqlite, caplog):
    def create(database, **options):
        worker = Worker(database=database, queue="mail", engine=os.environ["OUTBOX_BIN"], **options)
        worker.handler("any")(print)
        return worker

    with pytest.raises(WorkerError, match=r"cannot start the engine: .*max_retry"):
        create(sqlite.path, config={"queues": {"mail": {"max_retry": 3}}}).run()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with running(create(f"postgresql://me:s3cret@127.0.0.1:{closed.getsockname()[1]}/shop")) as wait:
            wait(lambda: any(record.name == "outbox_client.engine" for record in caplog.records))
    assert "s3cret" not in caplog.text


def test_forked_children_obey_signals_and_do_not_keep_the_engine_alive(sqlite, run_program):
    source = """
        import multiprocessing, signal
        worker = Worker(database=sys.argv[1], queue="mail", engine=os.environ["OUTBOX_BIN"])

        @worker.handler("fork")
        def fork(job):
            for number in [signal.SIGTERM] * 10 + [0]:
                child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[120])
                child.start()
                os.kill(child.pid, number)
                if number:
                    child.join()
            print("survivor", child.pid, "django" in sys.modules)

        worker.run()
    """
    sqlite.add_job("fork")
    worker = run_program(source, sqlite.path)
    worker.wait_for("job done")
    survivor, has_django = worker.output.split("survivor")[1].split()[:2]
    try:
        (engine,) = children_of(worker) - {int(survivor)}
        worker.kill()
        # The link disappears when the process exits, even if nothing reaps it.
        wait_until(lambda: not Path(f"/proc/{engine}/exe").exists())
    finally:
        os.kill(int(survivor), signal.SIGKILL)
    assert has_django == "False"


def test_sigterm_stops_both_uvicorn_and_its_worker(mock, run_program, release):
    source = """
        import contextlib, fastapi, uvicorn
        worker = Worker(sys.argv[1], "mail", grace=600)

        @worker.handler("wait")
        async def wait(job):
            print("handler started")
            while not os.path.exists(job.id):
                await asyncio.sleep(0.02)

        @contextlib.asynccontextmanager
        async def lifespan(app):
            task = asyncio.create_task(worker.run_async())
            yield
            await task

        uvicorn.run(fastapi.FastAPI(lifespan=lifespan), host="127.0.0.1", port=int(sys.argv[2]))
    """
    job_id = mock.add_job("wait")
    server = run_program(source, mock.url, free_port())
    server.wait_until(lambda: "handler started" in server.output and "Uvicorn running" in server.output)
    server.popen.terminate()
    server.wait_for("Waiting for application shutdown")
    release(job_id)
    server.wait()
    assert "Application shutdown complete" in server.output
    assert list(reports(mock, "ack")) == [job_id]


def test_ctrl_c_ends_run_async_normally_and_restores_the_handlers(mock):
    worker = Worker(mock.url, "mail")
    # The signal goes to the handler's thread, so it does not wake the event loop.
    worker.handler("interrupt")(lambda job: signal.raise_signal(signal.SIGINT))
    mock.add_job("interrupt")
    handlers = functools.partial(map, signal.getsignal, [signal.SIGINT, signal.SIGTERM])
    before = list(handlers())
    asyncio.run(asyncio.wait_for(worker.run_async(), TIMEOUT))
    assert (list(handlers()), len(mock.sent("ack"))) == (before, 1)


def test_a_worker_exits_if_an_async_handler_never_ends(run_program):
    source = """
        worker = Worker(sys.argv[1], "mail", concurrency=%d, timeout=0.1)

        @worker.handler("hang")
        async def hang(job):
            while True:
                try:
                    %s
                except (Exception, asyncio.CancelledError):
                    pass

        worker.run()
    """
    error = "WorkerError: cannot run more jobs, because handlers that ignore their cancellation"
    # Both workers wait for 20 seconds, so they run at the same time.
    with closing(MockRelay()) as first, closing(MockRelay()) as second:
        cases = [
            (first, run_program(source % (2, "time.sleep(600)"), first.url), "block the event loop"),
            (second, run_program(source % (1, "await asyncio.sleep(600)"), second.url), "use all slots"),
        ]
        first.add_job("hang")
        second.add_job("hang")
        for mock, worker, cause in cases:
            assert worker.wait() == 1
            assert f"{error} {cause}" in worker.output
            assert mock.sent("nack")[0]["error"] == "timed out after 0.1s"
