"""Cancelling and rescheduling a waiting job in the application's transaction."""

import asyncio
import os
import uuid
from contextlib import closing
from datetime import UTC, datetime, timedelta

import asyncpg
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from databases import Database
from outbox_client import (
    Job,
    Outbox,
    cancel_job,
    cancel_job_async,
    enqueue_job,
    enqueue_job_async,
    get_job,
    get_job_async,
    reschedule_job,
    reschedule_job_async,
    testing,
)
from test_python_drivers import django_connection, each_driver, sqlalchemy_connection, sqlalchemy_url

HOUR = 3600


def hours_until(job):
    return round((job.run_at - datetime.now(UTC)).total_seconds() / HOUR)


@each_driver
def test_a_change_commits_or_rolls_back_with_the_transaction(create_outbox, engine, open_):
    outbox = create_outbox(engine)
    options = {"schema": outbox.schema}
    with open_(outbox, autocommit=False) as (conn, transaction):
        ids = cancelled, moved = [enqueue_job(conn, "mail", "send", delay=HOUR, **options) for _ in range(2)]
        transaction.commit()
        for finish, expected in [
            (transaction.rollback, ("waiting", 1)),
            (transaction.commit, ("cancelled", 5)),
        ]:
            assert [cancel_job(conn, cancelled, **options) for _ in range(2)] == [True, False]
            assert reschedule_job(conn, cancelled, delay=0, **options) is False
            assert reschedule_job(conn, uuid.UUID(moved), delay=timedelta(hours=5), **options) is True
            finish()
            first, second = (get_job(conn, job_id, **options) for job_id in ids)
            assert (first.state, hours_until(second)) == expected


@pytest.mark.parametrize("driver", ["asyncpg", "aiosqlite"])
def test_the_async_calls_report_whether_they_changed_the_job(create_outbox, driver):
    outbox = create_outbox("sqlite" if driver == "aiosqlite" else "postgres")
    options, run_at = {"schema": outbox.schema}, datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)

    async def main():
        if driver == "asyncpg":
            conn = await asyncpg.connect(outbox.url)
        else:
            url = sqlalchemy_url(outbox, "aiosqlite")
            conn = AsyncSession(create_async_engine(url, poolclass=sqlalchemy.NullPool))
        job_id = await enqueue_job_async(conn, "mail", "send", **options)
        assert await reschedule_job_async(conn, job_id, run_at=run_at, **options)
        assert (await get_job_async(conn, job_id, **options)).run_at == run_at
        assert [await cancel_job_async(conn, job_id, **options) for _ in range(2)] == [True, False]
        await conn.close()

    asyncio.run(main())


@pytest.mark.parametrize("runner", ["engine", "drain"])
def test_a_handler_can_change_waiting_jobs_but_not_the_running_one(outbox, runner):
    app = Outbox(database=outbox.url, schema=outbox.schema, engine=os.environ["OUTBOX_BIN"])
    options, ran = {"schema": outbox.schema}, []

    @app.job(queue="mail")
    def remind(name: str, job: Job):
        ran.append(name)
        if name != "first":
            return None
        with closing(outbox.connect()) as own, own:
            return [
                cancel_job(own, job.id, **options),
                reschedule_job(own, job.id, delay=9, **options),
                cancel_job(own, ids["cancelled"], **options),
                reschedule_job(own, ids["later"], delay=HOUR, **options),
                reschedule_job(own, ids["earlier"], run_at=datetime.now(UTC) - timedelta(days=1), **options),
            ]

    with closing(outbox.connect()) as conn:
        ids = {name: remind.enqueue(conn, name, key=("Loan", 1)) for name in ["first", "cancelled", "later"]}
        ids["earlier"] = remind.enqueue(conn, "earlier", delay=HOUR)
        conn.commit()
        if runner == "engine":
            app.run(once=True)
        else:
            testing.drain(app, conn)
        assert get_job(conn, ids["first"], **options).result == [False, False, True, True, True]
        assert ran == ["first", "earlier"]
        assert not cancel_job(conn, ids["first"], **options)
        assert not cancel_job(conn, uuid.uuid4(), **options)


def test_invalid_arguments_leave_the_transaction_usable(outbox):
    with closing(outbox.connect()) as conn:
        job_id = enqueue_job(conn, "mail", "send", schema=outbox.schema)
        for wrong in [None, 7, "7"]:
            with pytest.raises((TypeError, ValueError), match=r"^job_id: "):
                cancel_job(conn, wrong)
        for options, message in [
            ({}, "run_at: is missing"),
            ({"run_at": datetime.now(UTC), "delay": 1}, "run_at: cannot be combined"),
            ({"run_at": datetime(2027, 1, 1)}, "run_at: has no time zone"),
            ({"delay": timedelta(days=3651)}, "delay: "),
            ({"delay": "1h"}, "delay: "),
        ]:
            with pytest.raises((TypeError, ValueError), match=f"^{message}"):
                reschedule_job(conn, job_id, **options)
        for options in [
            {"delay": timedelta(days=3650)},
            {"delay": -1},
            {"run_at": datetime(1, 2, 1, tzinfo=UTC)},
        ]:
            assert reschedule_job(conn, job_id.upper(), schema=outbox.schema, **options)


@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
def test_a_store_of_0_1_4_is_told_to_migrate(request, tmp_path, engine):
    server = request.getfixturevalue("postgres") if engine == "postgres" else None
    database = Database(tmp_path, server, "477eae71")
    for open_ in [sqlalchemy_connection, django_connection]:
        with open_(database, autocommit=True) as (conn, _), pytest.raises(RuntimeError, match="migrate up"):
            cancel_job(conn, uuid.uuid4())
