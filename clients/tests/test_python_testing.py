"""`outbox_client.testing`, inside a transaction that is never committed."""

import asyncio
import threading
from contextlib import asynccontextmanager, closing, contextmanager

import asyncpg
import django.db
import psycopg
import pytest
import sqlalchemy
from asgiref.sync import async_to_sync, sync_to_async
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from outbox_client import Outbox, Permanent, Snooze, enqueue, enqueue_job, get_job, testing
from test_python_drivers import django_connection, each_driver, sqlalchemy_url


def summary(jobs):
    return [(job.event_type, job.state, job.attempts, job.error, job.result) for job in jobs]


@each_driver
def test_drain_records_every_outcome_in_the_tests_transaction(create_outbox, engine, open_):
    outbox = create_outbox(engine)
    app, schema, seen = Outbox(schema=outbox.schema), outbox.schema, []
    app.queue("mail", max_retries=1)

    @app.use
    @contextmanager
    def record(job):
        seen.append((job.event_type, job.attempt, job.max_attempts))
        yield

    @app.job(queue="mail")
    def first(number: int, job):
        second.enqueue(conn, number + 1)
        job.ack(conn, result={"acked": number})

    @app.job(queue="other")
    async def second(number: int):
        await asyncio.sleep(0)
        return {"number": number}

    @app.job(queue="mail")
    def fail(how: str):
        raise {"snooze": Snooze(60), "permanent": Permanent("no"), "retry": KeyError(1)}[how]

    with open_(outbox, autocommit=False) as (conn, transaction):
        enqueue(conn, "Order", 7, b"\xff", schema=schema)
        first.enqueue(conn, 1, key=("Order", 7))
        second.enqueue(conn, 0, delay=60)
        for how in ("snooze", "permanent", "retry"):
            fail.enqueue(conn, how)
        stored = [(job.key, job.payload) for job in testing.enqueued(conn, schema=schema)]
        assert stored[:3] == [(("Order", "7"), b"\xff"), (("Order", "7"), 1), (None, 0)]
        assert summary(testing.drain(app, conn, raise_errors=False)) == [
            ("first", "completed", 1, None, {"acked": 1}),
            ("fail", "waiting", 0, None, None),
            ("fail", "failed", 1, "no", None),
            ("fail", "retrying", 1, "KeyError: 1", None),
            ("second", "completed", 1, None, {"number": 2}),
        ]
        assert testing.drain(app, conn) == []
        retried = testing.enqueued(conn, queue="mail", schema=schema)[-1].id
        with pytest.raises(KeyError):
            testing.drain(app, conn, queue="mail", delayed=True)
        assert seen[-2:] == [("fail", 1, 2), ("fail", 2, 2)]
        assert get_job(conn, retried, schema=schema).state == "failed"
        testing.reset(conn, schema=schema)
        assert get_job(conn, retried, schema=schema) is None
        first.enqueue(conn, 1)
        transaction.rollback()
    assert outbox.count() == 0


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg", "sqlalchemy-asyncpg", "aiosqlite"])
def test_drain_async_runs_async_handlers_on_the_tests_loop(create_outbox, driver):
    outbox = create_outbox("sqlite" if driver == "aiosqlite" else "postgres")
    app, schema = Outbox(schema=outbox.schema), outbox.schema

    @asynccontextmanager
    async def connect():
        if driver == "asyncpg":
            async with asyncpg.create_pool(outbox.url, min_size=1) as pool, pool.acquire() as conn:
                await conn.execute("BEGIN")
                yield conn
                await conn.execute("ROLLBACK")
        elif driver == "psycopg":
            conn = await psycopg.AsyncConnection.connect(outbox.url, row_factory=psycopg.rows.dict_row)
            yield conn
            await conn.close()
        else:
            url = sqlalchemy_url(outbox, "aiosqlite", "asyncpg")
            async with AsyncSession(create_async_engine(url, poolclass=sqlalchemy.NullPool)) as session:
                yield session

    async def main():
        @app.job(queue="mail")
        async def first(number: int, job):
            await second.enqueue_async(conn, number + 1)
            await job.ack_async(conn, result=False)

        @app.job(queue="mail")
        def second(number: int):
            return asyncio.run(asyncio.sleep(0, number))

        async with connect() as conn:
            await first.enqueue_async(conn, 1)
            with pytest.raises(RuntimeError, match="await drain_async"):
                testing.drain(app, conn)
            assert summary(await testing.drain_async(app, conn)) == [
                ("first", "completed", 1, None, False),
                ("second", "completed", 1, None, 2),
            ]
            await first.enqueue_async(conn, 1)
            assert len(await testing.enqueued_async(conn, schema=schema)) == 1
            await testing.reset_async(conn, schema=schema)
            assert await testing.enqueued_async(conn, schema=schema) == []

    asyncio.run(main())
    assert outbox.count() == 0


def test_djangos_async_code_uses_the_tests_connection(outbox):
    app = Outbox(schema=outbox.schema)

    @app.job(queue="mail")
    async def count(_: None):
        await sync_to_async(lambda: threads.append(threading.current_thread()))()

    with django_connection(outbox, autocommit=True) as (conn, _), django.db.transaction.atomic():
        threads = []
        # Django runs an async test method through async_to_sync.
        for drain in (testing.drain, async_to_sync(testing.drain_async)):
            count.enqueue(conn, None)
            drain(app, conn)
        assert threads == [threading.current_thread()] * 2


def test_drain_reports_the_mistakes_that_a_worker_would(create_outbox):
    outbox, app = create_outbox("postgres", schema=None), Outbox()

    @app.job(queue="mail")
    def run(how: str, job):
        if how == "rollback":
            with conn.transaction(force_rollback=True):
                job.ack(conn)
        elif how == "sql":
            conn.execute("SELECT 1 / 0")
        elif how == "forever":
            run.enqueue(conn, how)
        elif job.attempt == 1:
            raise KeyError
        else:
            with closing(outbox.connect()) as own, own:
                job.ack(own)

    with closing(outbox.connect()) as conn:
        for job_type, payload, error, message in [
            ("run", "rollback", RuntimeError, "ack was not committed"),
            ("run", "sql", psycopg.errors.DivisionByZero, "division by zero"),
            ("run", 1, TypeError, "payload: expected str, got int"),
            ("renamed", None, LookupError, "no handler for job type 'renamed'"),
        ]:
            enqueue_job(conn, "mail", job_type, payload)
            with pytest.raises(error, match=message):
                testing.drain(app, conn)
            conn.rollback()
        # The first attempt leaves the row locked, and the second acks it on another connection.
        run.enqueue(conn, "own connection")
        conn.commit()
        testing.drain(app, conn, raise_errors=False)
        assert testing.drain(app, conn, delayed=True)[0].state == "completed"
        run.enqueue(conn, "forever")
        with pytest.raises(RuntimeError, match="still enqueue further jobs"):
            testing.drain(app, conn)
