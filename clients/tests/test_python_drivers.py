"""Every kind of connection that the Python client accepts or rejects."""

import asyncio
import itertools
import signal
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

import asyncpg
import django.conf
import django.db
import MySQLdb.cursors
import psycopg
import psycopg2.extras
import psycopg_pool
import pymysql.cursors
import pytest
import sqlalchemy
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from outbox_client import (
    Outbox,
    Worker,
    enqueue,
    enqueue_async,
    enqueue_job,
    enqueue_job_async,
    once,
    once_async,
)
from processes import TIMEOUT
from servers import BUSY_TIMEOUT, LONG_LOCK_SECONDS, TOKEN


def sqlalchemy_url(outbox, sqlite="pysqlite", postgres="psycopg", mysql="mysql+pymysql"):
    if outbox.is_mysql:
        return f"{mysql}://root@/{outbox.name}?unix_socket={outbox.server.socket}"
    if outbox.is_postgres:
        return outbox.url.replace("postgresql:", f"postgresql+{postgres}:")
    return f"sqlite+{sqlite}:///{outbox.path}?timeout={BUSY_TIMEOUT}"


@contextmanager
def plain(outbox, autocommit):
    with closing(outbox.connect()) as conn:
        if outbox.is_mysql:
            conn.autocommit(autocommit)
        elif autocommit and outbox.is_postgres:
            conn.autocommit = True
        elif autocommit:
            conn.isolation_level = None
        yield conn, conn


@contextmanager
def cursor(outbox, autocommit):
    with plain(outbox, autocommit) as (conn, _):
        yield conn.cursor(), conn


@contextmanager
def raw_cursor(outbox, autocommit):
    with closing(
        psycopg.connect(outbox.url, autocommit=autocommit, cursor_factory=psycopg.RawCursor)
    ) as conn:
        yield conn.cursor(), conn


@contextmanager
def psycopg2_cursor(outbox, autocommit):
    with closing(psycopg2.connect(outbox.url, cursor_factory=psycopg2.extras.RealDictCursor)) as conn:
        conn.autocommit = autocommit
        yield conn.cursor(), conn


@contextmanager
def pymysql_dict_cursor(source, autocommit):
    with closing(source.connect(autocommit=autocommit, cursorclass=pymysql.cursors.SSDictCursor)) as conn:
        yield conn.cursor(), conn


@contextmanager
def mysqlclient(source, autocommit, **options):
    with closing(MySQLdb.connect(**source.options, autocommit=autocommit, **options)) as conn:
        yield conn, conn


@contextmanager
def mysqlclient_dict_cursor(source, autocommit):
    with mysqlclient(source, autocommit, cursorclass=MySQLdb.cursors.SSDictCursor) as (conn, _):
        yield conn.cursor(), conn


@contextmanager
def sqlalchemy_connection(outbox, autocommit):
    options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
    # The dialect mariadb refuses a MySQL server.
    is_mariadb = outbox.is_mysql and outbox.server.is_mariadb
    url = sqlalchemy_url(outbox, mysql="mariadb+mysqldb" if is_mariadb else "mysql+mysqldb")
    with sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool).connect() as conn:
        yield conn.execution_options(**options), conn


@contextmanager
def sqlalchemy_session(outbox, autocommit):
    options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
    engine = sqlalchemy.create_engine(sqlalchemy_url(outbox), poolclass=sqlalchemy.NullPool, **options)
    with closing(orm.scoped_session(orm.sessionmaker(engine))) as session:
        yield session, session


@contextmanager
def django_connection(outbox, autocommit):
    if not django.conf.settings.configured:
        django.conf.settings.configure()
        django.setup()
    url = urlsplit(outbox.url)
    if outbox.is_mysql:
        database = {"ENGINE": "django.db.backends.mysql", "NAME": outbox.name, "USER": url.username}
        database |= {"HOST": outbox.server.socket}
    elif outbox.is_postgres:
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:], "USER": url.username}
        database |= {"HOST": url.hostname, "PORT": url.port}
    else:
        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": outbox.path}
        database |= {"OPTIONS": {"timeout": BUSY_TIMEOUT}}
    django.db.connections["default"] = django.db.ConnectionHandler({"default": database})["default"]
    with closing(django.db.connection) as conn:
        conn.set_autocommit(autocommit)
        yield conn, conn


PORTABLE_DRIVERS = [plain, cursor, sqlalchemy_connection, sqlalchemy_session, django_connection]
MYSQL_DRIVERS = [*PORTABLE_DRIVERS, pymysql_dict_cursor, mysqlclient, mysqlclient_dict_cursor]
POSTGRES_DRIVERS = [*PORTABLE_DRIVERS, psycopg2_cursor, raw_cursor]
each_driver = pytest.mark.parametrize(
    ("engine", "open_"),
    [*itertools.product(["sqlite"], PORTABLE_DRIVERS), *itertools.product(["postgres"], POSTGRES_DRIVERS)],
)


@each_driver
def test_writes_belong_to_the_callers_transaction(create_outbox, engine, open_):
    outbox = create_outbox(engine)
    schema = outbox.schema
    with open_(outbox, autocommit=False) as (conn, transaction):
        for finish, expected in [(transaction.rollback, 0), (transaction.commit, 1)]:
            assert [once(conn, "billing", "a", schema=schema) for _ in range(2)] == [True, False]
            event_id = enqueue(conn, "Order", "101", b"\0", idempotency_key="a", delay=1, schema=schema)
            assert enqueue(conn, "Order", "101", idempotency_key="a", schema=schema) is None
            assert enqueue_job(conn, "mail", "welcome", {"a": "%s :p0 ?"}, schema=schema)
            assert outbox.count() == 0
            finish()
            assert (outbox.count(), outbox.count("processed_events")) == (2 * expected, expected)
    assert outbox.row(event_id, "CAST(id AS text)") == (event_id,)
    assert outbox.payloads("default") + outbox.payloads("mail") == [b"\0", '{"a":"%s :p0 ?"}']
    with open_(outbox, autocommit=True) as (conn, _):
        with pytest.raises(ValueError, match="autocommit mode"):
            once(conn, "billing", "b", schema=schema)
        assert enqueue_job(conn, "mail", "welcome", schema=schema)
        assert enqueue_job(conn, "mail", "welcome", idempotency_key="b", schema=schema)
    assert (outbox.count(), outbox.count("processed_events")) == (4, 1)


@each_driver
def test_a_write_after_the_transactions_end_is_not_committed(create_outbox, engine, open_):
    outbox = create_outbox(engine)
    send = Outbox(schema=outbox.schema).job(queue="mail", type="send")(lambda _: None)
    with open_(outbox, autocommit=False) as (conn, transaction):
        for finish in [transaction.rollback, transaction.commit]:
            finish()
            send.enqueue(conn, 0, idempotency_key="a")
            send.enqueue(conn, 1)
            send.enqueue_many(conn, ["%s :p0 ?", 3])
            assert outbox.count() == 0
            transaction.rollback()
    assert outbox.count() == 0


@pytest.mark.parametrize("driver", ["psycopg", "aiosqlite", "sqlalchemy-asyncpg", "asyncpg"])
def test_an_async_write_after_the_transactions_end_is_not_committed(create_outbox, driver):
    outbox = create_outbox("sqlite" if driver == "aiosqlite" else "postgres")
    send = Outbox(schema=outbox.schema).job(queue="mail", type="send")(lambda _: None)

    async def main():
        if driver == "asyncpg":
            async with asyncpg.create_pool(outbox.url, min_size=1) as pool:
                async with pool.acquire() as conn, conn.transaction():
                    await send.enqueue_many_async(conn, ["committed"])
                with pytest.raises(asyncpg.InterfaceError, match="released"):
                    await send.enqueue_async(conn, "late")
            return
        if driver == "psycopg":
            conn = await psycopg.AsyncConnection.connect(outbox.url)
        else:
            url = sqlalchemy_url(outbox, "aiosqlite", "asyncpg")
            conn = AsyncSession(create_async_engine(url, poolclass=sqlalchemy.NullPool))
        await send.enqueue_many_async(conn, ["committed"])
        await conn.commit()
        await send.enqueue_async(conn, "late")
        await conn.close()

    asyncio.run(main())
    assert outbox.payloads("mail") == ['"committed"']


def test_each_library_waits_for_a_long_write_lock_with_the_documented_setting(sqlite):
    def write(open_):
        with open_(sqlite, autocommit=False) as (conn, transaction):
            if open_ is plain:
                # In this transaction, a read would make the following write fail without waiting.
                conn.execute("BEGIN")
            enqueue_job(conn, "mail", "welcome", idempotency_key=open_.__name__)
            transaction.commit()

    sqlite.query("BEGIN IMMEDIATE")
    with ThreadPoolExecutor(len(PORTABLE_DRIVERS)) as pool:
        writes = pool.map(write, PORTABLE_DRIVERS)
        time.sleep(LONG_LOCK_SECONDS)
        sqlite.query("COMMIT")
        list(writes)
    assert sqlite.count() == len(PORTABLE_DRIVERS)


def test_an_explicit_transaction_counts_in_autocommit_mode(outbox):
    with plain(outbox, autocommit=True) as (conn, _):
        conn.execute("BEGIN")
        assert once(conn, "billing", "a", schema=outbox.schema)
    with django_connection(outbox, autocommit=True) as (conn, _), django.db.transaction.atomic():
        assert once(django.db.connections["default"], "billing", "a", schema=outbox.schema)
    if outbox.is_postgres:
        with psycopg2_cursor(outbox, autocommit=True) as (_, conn), conn:
            assert once(conn, "billing", "c", schema=outbox.schema)
    if not outbox.is_postgres:
        with closing(sqlite3.connect(outbox.path, autocommit=True)) as conn:
            with pytest.raises(ValueError, match="autocommit mode"):
                once(conn, "billing", "b")
            conn.autocommit = False
            assert once(conn, "billing", "b")


def test_a_session_is_flushed_before_the_event_is_inserted(create_outbox):
    class Base(orm.DeclarativeBase):
        pass

    class Order(Base):
        __tablename__ = "orders"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)

    with sqlalchemy_session(create_outbox("sqlite"), autocommit=False) as (session, _):
        Base.metadata.create_all(session.connection())
        session.add(Order(id=101))
        enqueue(session, "Order", "101")
        assert not session.new


def test_enqueueing_needs_only_the_insert_privilege_even_with_row_level_security(create_outbox):
    outbox = create_outbox("postgres", schema=None)
    outbox.query("ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY")
    outbox.query("CREATE POLICY producers ON outbox_tasks FOR INSERT WITH CHECK (true)")
    with closing(outbox.connect()) as conn:
        conn.execute("CREATE ROLE producer; GRANT INSERT ON outbox_tasks TO producer; SET ROLE producer")
        event_id = enqueue(conn, "Order", "101", idempotency_key="a")
        assert enqueue(conn, "Order", "101", idempotency_key="a") is None
        conn.commit()
    assert outbox.query("SELECT id::text FROM outbox_tasks") == [(event_id,)]


@pytest.mark.parametrize("driver", ["psycopg", "aiosqlite", "asyncpg", "sqlalchemy-psycopg"])
def test_an_async_application_enqueues_deduplicates_and_acks(create_outbox, driver):
    outbox = create_outbox("sqlite" if driver == "aiosqlite" else "postgres")
    schema = outbox.schema
    outbox.start_relay()
    worker = Worker(outbox.api, "mail", token=TOKEN)

    async def connect(autocommit=False):
        if driver == "psycopg":
            return await psycopg.AsyncConnection.connect(outbox.url, autocommit=autocommit)
        url = sqlalchemy_url(outbox, "aiosqlite", driver.removeprefix("sqlalchemy-"))
        options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
        engine = create_async_engine(url, poolclass=sqlalchemy.NullPool, **options)
        return await engine.connect() if driver == "sqlalchemy-psycopg" else AsyncSession(engine)

    async def main():
        conn, autocommit, done = await connect(), await connect(autocommit=True), asyncio.Event()

        @worker.handler("welcome")
        async def welcome(job):
            try:
                with pytest.raises(ValueError, match="autocommit mode"):
                    await job.ack_async(autocommit, schema=schema)
                assert [await once_async(conn, "billing", job.id, schema=schema) for _ in range(2)] == [
                    True,
                    False,
                ]
                await enqueue_async(conn, "User", "42", job.payload, schema=schema)
                await job.ack_async(conn, schema=schema)
                await conn.commit()
            finally:
                done.set()

        with pytest.raises(TypeError, match="ends in _async"):
            once(conn, "billing", "a")
        options = {"idempotency_key": "a", "delay": 0.001, "max_retries": 0, "schema": schema}
        await enqueue_job_async(conn, "mail", "rolled-back", **options)
        await conn.rollback()
        job_id = await enqueue_job_async(conn, "mail", "welcome", b"\0", **options)
        assert await enqueue_job_async(conn, "mail", "duplicate", **options) is None
        await conn.commit()
        assert outbox.row(job_id, "event_type") == ("welcome",)
        running = asyncio.create_task(worker.run_async())
        await asyncio.wait_for(done.wait(), TIMEOUT)
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        await conn.close()
        await autocommit.close()

    handler = signal.getsignal(signal.SIGTERM)
    asyncio.run(main())
    assert signal.getsignal(signal.SIGTERM) == handler
    assert outbox.query("SELECT status FROM outbox_tasks WHERE queue = 'mail'") == [("PUBLISHED",)]
    assert (outbox.payloads("default"), outbox.count("processed_events")) == ([b"\0"], 1)


def test_an_asyncpg_connection_enqueues_deduplicates_and_acks(create_outbox):
    outbox = create_outbox("postgres")
    schema = outbox.schema
    outbox.start_relay()
    worker = Worker(outbox.api, "mail", token=TOKEN)

    async def main():
        @worker.handler("welcome")
        async def welcome(job):
            worker.stop()
            with pytest.raises(ValueError, match="autocommit mode"):
                await job.ack_async(conn, schema=schema)
            async with conn.transaction():
                assert [await once_async(conn, "billing", job.id, schema=schema) for _ in range(2)] == [
                    True,
                    False,
                ]
                await job.ack_async(conn, schema=schema)

        async with asyncpg.create_pool(outbox.url, min_size=1) as pool, pool.acquire() as conn:
            for wrong, message in [
                (pool, "not use your transaction"),
                (pool.acquire(), "not a connection yet"),
            ]:
                with pytest.raises(TypeError, match=message):
                    await once_async(wrong, "billing", "a")
            options = {"idempotency_key": "a", "headers": {"a": "b"}, "delay": 0.001, "schema": schema}
            job_id = await enqueue_job_async(conn, "mail", "welcome", b"\0", **options)
            assert outbox.query("SELECT id::text FROM outbox_tasks") == [(job_id,)]
            assert await enqueue_job_async(conn, "mail", "welcome", **options) is None
            await asyncio.wait_for(worker.run_async(), TIMEOUT)

    asyncio.run(main())
    assert outbox.query("SELECT status FROM outbox_tasks") == [("PUBLISHED",)]
    assert (outbox.payloads("mail"), outbox.count("processed_events")) == ([b"\0"], 1)


def test_a_wrong_kind_of_connection_is_rejected(create_outbox):
    outbox = create_outbox("postgres", schema=None)
    url, pool = sqlalchemy_url(outbox), psycopg_pool.ConnectionPool(outbox.url, open=False)
    with closing(psycopg.AsyncConnection.connect(outbox.url)) as not_awaited:
        for conn, message in [
            (pool, "would not use your transaction"),
            (sqlalchemy.create_engine(url), "would not use your transaction"),
            (create_async_engine(url), "would not use your transaction"),
            (orm.sessionmaker(), "would not use your transaction"),
            (not_awaited, "not a connection yet"),
            (pool.connection(), "not a connection yet"),
            (None, "pass a"),
        ]:
            with pytest.raises(TypeError, match=message):
                enqueue(conn, "Order", "101")
            with pytest.raises(TypeError, match=message):
                asyncio.run(once_async(conn, "billing", "a"))
    with closing(outbox.connect()) as conn:
        with pytest.raises(TypeError, match="without _async"):
            asyncio.run(once_async(conn, "billing", "a"))
        with conn.pipeline(), pytest.raises(ValueError, match="pipeline mode"):
            once(conn, "billing", "a")


def test_an_async_connection_with_raw_cursors_can_enqueue(create_outbox):
    outbox = create_outbox("postgres")

    async def main():
        conn = await psycopg.AsyncConnection.connect(outbox.url, cursor_factory=psycopg.AsyncRawCursor)
        async with conn:
            await enqueue_job_async(conn, "mail", "welcome", schema=outbox.schema)

    asyncio.run(main())
    assert outbox.count() == 1


def test_a_forgotten_connection_is_not_reported_as_another_argument():
    @Outbox().job(queue="mail")
    def welcome(address: str): ...

    for call in [
        lambda: welcome.enqueue("a@example.org"),
        lambda: enqueue("Order", "101", {}),
        lambda: enqueue_job("mail", "welcome", {}),
        lambda: asyncio.run(welcome.enqueue_async("a@example.org")),
        lambda: asyncio.run(enqueue_async("Order", "101", {})),
        lambda: asyncio.run(enqueue_job_async("mail", "welcome", {})),
    ]:
        with pytest.raises(TypeError, match="conn: cannot use"):
            call()
