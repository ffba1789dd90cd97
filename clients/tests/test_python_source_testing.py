"""`outbox_client.testing` on a source, and the calls that a source refuses."""

import asyncio
from contextlib import closing, nullcontext
from dataclasses import replace
from datetime import UTC, datetime

import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from outbox_client import (
    Job,
    Outbox,
    Permanent,
    Snooze,
    SourceError,
    cancel_job,
    cancel_job_async,
    enqueue,
    enqueue_job,
    get_job,
    get_job_async,
    reschedule_job,
    testing,
)
from outbox_client.migrations import migrate
from test_drain_matches_engine import FAILURES, POLICY, ROUNDS
from test_python_drivers import MYSQL_DRIVERS, PORTABLE_DRIVERS, POSTGRES_DRIVERS, sqlalchemy_url
from test_sources import as_producer


@pytest.fixture
def conn(source):
    with closing(source.connect()) as connection:
        yield connection


def comparable(jobs):
    """Leaves out the ids and the exact times, which differ between two databases."""
    now = datetime.now(UTC)
    return [
        (
            replace(
                job, id=None, created_at=None, finished_at=bool(job.finished_at), run_at=None, result=None
            ),
            job.run_at and round((job.run_at - now).total_seconds() / 1800),
            vars(job)["result"],
        )
        for job in jobs
    ]


def observe(conn):
    """Returns all that a test can see of some jobs, over several drains."""
    app, seen = Outbox(), []
    app.queue("mail", **POLICY)

    def act(action, job: Job):
        seen.append((action, job.headers, job.attempt, job.max_attempts))
        if action in ("snooze", "yield"):
            raise Snooze(3600 if action == "snooze" else 0)
        if action == "permanent":
            raise Permanent("no such user é📦")
        if action == "fail" or (action == "fail once" and job.attempt == 1):
            raise KeyError(f"é📦 {job.attempt}")
        if action == "enqueue":
            enqueue_job(conn, "mail", "act", "again", idempotency_key="a")
            enqueue_job(conn, "mail", "act", "next")
        return {"return nothing": None, "return too much": "x" * 65_535}.get(str(action), str(action))

    for job_type in ["act", "other"]:
        app.job(queue="mail", type=job_type)(act)
    enqueue(conn, "Order", 7, b"\xff", content_type="image/png", priority=3)
    for payload in ["enqueue", "duplicate"]:
        enqueue_job(conn, "mail", "act", payload, idempotency_key="a")
    for payload in ["yield", b"{}", b"", None]:
        enqueue_job(conn, "mail", "act", payload)
    for jobs, failures in zip(ROUNDS, FAILURES, strict=True):
        for job_type, payload, options in jobs + failures:
            enqueue_job(conn, "mail", job_type, payload, **options)
        for delayed in [False, False, True]:
            seen.append(comparable(testing.enqueued(conn)))
            seen.append(comparable(testing.drain(app, conn, delayed=delayed, raise_errors=False)))
    testing.reset(conn)
    return [*seen, testing.enqueued(conn)]


def test_a_test_sees_the_same_as_on_a_store(sqlite, conn):
    with closing(sqlite.connect()) as store:
        assert observe(conn) == observe(store)


@pytest.mark.parametrize(
    ("source", "open_"),
    [
        *(("sqlite", each) for each in PORTABLE_DRIVERS),
        *(("mysql", each) for each in MYSQL_DRIVERS),
        *(("postgres", each) for each in POSTGRES_DRIVERS),
    ],
    indirect=["source"],
)
def test_drain_deletes_finished_rows_and_a_rollback_undoes_it(source, open_):
    app = Outbox()
    divide = app.job(queue="mail", type="divide")(lambda number: 6 // number)
    with open_(source, autocommit=False) as (conn, transaction):
        divide.enqueue_many(conn, [2, 0])
        transaction.commit()
        for finish in [transaction.rollback, transaction.commit]:
            jobs = testing.drain(app, conn, raise_errors=False)
            assert [(job.state, job.attempts) for job in jobs] == [("completed", 1), ("retrying", 1)]
            finish()
    assert source.count() == 1


def test_drain_finds_a_row_that_a_handlers_commit_has_renumbered(postgres_source):
    app = Outbox()

    @app.job(queue="mail")
    def commit_and_fail():
        conn.commit()
        raise KeyError

    with postgres_source.connect() as conn:
        ids = [commit_and_fail.enqueue(conn, unique_key="a"), commit_and_fail.enqueue(conn)]
        assert [job.state for job in testing.drain(app, conn, raise_errors=False)] == ["retrying"] * 2
        assert [job.id for job in testing.enqueued(conn)] == ids


def test_the_first_table_of_the_search_path_decides_between_a_store_and_a_source(postgres_source):
    with postgres_source.connect() as conn:
        migrate(conn, schema="jobs")
        for path in ["jobs, public", "public, jobs"]:
            conn.execute(f"SET search_path = {path}")
            job_id = enqueue_job(conn, "mail", "send")
            assert [job.id for job in testing.enqueued(conn)] == [job_id]
        assert get_job(conn, job_id, schema="jobs") is None


def test_drain_gives_jobs_the_tenant(conn):
    app = Outbox()
    show = app.job(queue="mail", type="show")(lambda _, job: job.tenant)
    for tenant in ["acme", None]:
        show.enqueue(conn, None)
        assert [job.result for job in testing.drain(app, conn, tenant=tenant)] == [tenant]


def test_a_handler_with_its_own_connection_can_enqueue_while_drain_holds_locks(mysql_source):
    app = Outbox()

    @app.job(queue="mail")
    def forward():
        with closing(mysql_source.connect(init_command="SET innodb_lock_wait_timeout = 1")) as own:
            enqueue(own, "Order", 1)
            own.commit()

    with closing(mysql_source.connect()) as conn:
        forward.enqueue_many(conn, [None] * 3)
        assert [job.state for job in testing.drain(app, conn)] == ["completed"] * 3


@pytest.mark.parametrize("source", ["mysql", "postgres"], indirect=True)
def test_rows_of_a_plain_insert_have_the_ids_that_the_relay_gives_them(source, sqlite):
    columns = "id, idempotency_key, queue, aggregate_type, aggregate_id, priority"
    no_id = "" if source.is_mysql else None
    for id_and_key in [(None, None), (None, "a"), (no_id, "a"), ("0198F0C27E1A7C3E9D4E2F1B6A5C8D90", None)]:
        source.query(f"INSERT INTO outbox_tasks ({columns}) VALUES (?, ?, NULL, 'A', 1, NULL)", *id_and_key)
    with closing(source.attach(sqlite).connect(autocommit=True)) as conn:
        ids = [(job.id,) for job in testing.enqueued(conn, queue="default")]
    sqlite.run("run", "--once")
    assert ids == sqlite.query("SELECT id FROM outbox_tasks ORDER BY seq")


def test_calls_that_need_a_store_give_the_way_out_and_write_nothing(source, conn):
    app = Outbox()

    @app.job(queue="mail")
    def book(job: Job):
        with savepoint():
            job.ack(conn)

    job_id = book.enqueue(conn)
    # On PostgreSQL, each refusal aborts its transaction.
    savepoint = conn.transaction if source.is_postgres else nullcontext
    worker_job = Job.for_test()
    worker_job._control.is_test = False
    for call, message in [
        (lambda: get_job(conn, job_id), "read the job: .* in your own tables"),
        (lambda: cancel_job(conn, job_id), "cancel the job: .* compare its payload"),
        (lambda: reschedule_job(conn, job_id, delay=60), "reschedule the job: .* enqueue a new job"),
        (lambda: worker_job.ack(conn), "ack the job .* once"),
    ]:
        with pytest.raises(SourceError, match=f"^cannot {message}"), savepoint():
            call()
    assert [(job.id, job.run_at) for job in testing.enqueued(conn)] == [(job_id, None)]
    with pytest.raises(
        SourceError, match="cannot ack the job in your transaction: this database is a source"
    ):
        testing.drain(app, conn)
    assert [job.state for job in testing.enqueued(conn)] == ["retrying"]


@pytest.mark.parametrize("open_", POSTGRES_DRIVERS)
def test_each_driver_refuses_a_source_for_a_role_that_may_only_insert(postgres_source, open_):
    with open_(as_producer(postgres_source, "INSERT ON outbox_tasks"), autocommit=True) as (conn, _):
        job_id = enqueue_job(conn, "mail", "send")
        for call in [get_job, cancel_job]:
            with pytest.raises(SourceError):
                call(conn, job_id)


def test_the_async_calls_refuse_a_source_too(source):
    async def main():
        url = sqlalchemy_url(source, "aiosqlite", "asyncpg", "mysql+aiomysql")
        async with AsyncSession(create_async_engine(url, poolclass=sqlalchemy.NullPool)) as session:
            for call in [get_job_async, cancel_job_async]:
                with pytest.raises(SourceError):
                    await call(session, "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90")
                await session.rollback()

    asyncio.run(main())
