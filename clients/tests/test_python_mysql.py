"""The Python client on MySQL or MariaDB. test_sources.py follows its events and jobs to the receiver."""

import asyncio
import math
import os
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pymysql
import pytest
import sqlalchemy
from alembic.migration import MigrationContext
from pymysql.constants import ER
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from outbox_client import Outbox, Worker, WorkerError, enqueue, enqueue_job, once, once_async, testing
from outbox_client._database_url import engine_url
from outbox_client._drivers import execute_script
from outbox_client.migrations import migrate, migrate_async
from processes import wait_until
from sources import MySqlSource
from test_python_arguments import VECTORS
from test_python_drivers import MYSQL_DRIVERS, sqlalchemy_url

each_driver = pytest.mark.parametrize("open_", MYSQL_DRIVERS)

send = Outbox().job(queue="mail", type="send")(lambda _: None)


@pytest.fixture
def source(mysql_source):
    return mysql_source


@pytest.fixture
def conn(source):
    with closing(source.connect()) as connection:
        yield connection


def payloads(source):
    return [payload for (payload,) in source.query("SELECT payload FROM outbox_tasks ORDER BY seq")]


@each_driver
def test_writes_belong_to_the_callers_transaction(source, open_):
    with open_(source, autocommit=False) as (conn, transaction):
        for finish, expected in [(transaction.rollback, 0), (transaction.commit, 1)]:
            assert [once(conn, "billing", "a") for _ in range(2)] == [True, False]
            event_id = enqueue(conn, "Order", "101", b"\0", idempotency_key="a")
            job_ids = send.enqueue_many(conn, range(150))
            assert source.count() == 0
            finish()
            assert (source.count(), source.count("processed_events")) == (151 * expected, expected)
    assert source.query("SELECT id FROM outbox_tasks ORDER BY seq") == [
        (id_,) for id_ in [event_id, *job_ids]
    ]
    with open_(source, autocommit=True) as (conn, _):
        with pytest.raises(ValueError, match="autocommit mode"):
            once(conn, "billing", "b")
        send.enqueue_many(conn, range(150))
        assert (source.count(), source.count("processed_events")) == (301, 1)


def test_an_async_session_migrates_enqueues_deduplicates_and_drains(mysql):
    source, app = MySqlSource(mysql, migrated=False), Outbox()
    source.query(
        "CREATE TABLE processed_events (event_id VARBINARY(1024) PRIMARY KEY, processed_at DATETIME)"
    )
    double = app.job(queue="mail", type="double")(lambda number: 2 * number)

    async def main():
        url = sqlalchemy_url(source, mysql="mysql+aiomysql")
        async with AsyncSession(create_async_engine(url, poolclass=sqlalchemy.NullPool)) as session:
            await migrate_async(session)
            assert [await once_async(session, "billing", "a") for _ in range(2)] == [True, False]
            await double.enqueue_many_async(session, [1, 2])
            assert [job.result for job in await testing.drain_async(app, session)] == [2, 4]
            await double.enqueue_async(session, 3, idempotency_key="a")
            await session.commit()
            await double.enqueue_async(session, 4)

    asyncio.run(main())
    assert payloads(source) == [b"3"]


def test_text_is_stored_and_read_unchanged_on_a_latin1_connection(source):
    text = "é📦'\\\"%s?"
    with closing(source.connect(charset="latin1", sql_mode="NO_BACKSLASH_ESCAPES,ANSI_QUOTES")) as conn:
        enqueue(conn, text, text, text, queue=text, event_type=text, destination=text, headers={"a": text})
        assert [once(conn, "billing", id_) for id_ in [text, text, "é😀", "É😀", "É😀 "]].count(False) == 1
        [job] = testing.enqueued(conn, queue=text)
        conn.commit()
    assert (job.key, job.event_type, job.payload, job.headers) == ((text, text), text, text, {"a": text})
    columns = "queue, aggregate_type, aggregate_id, event_type, destination"
    assert source.query(f"SELECT {columns} FROM outbox_tasks") == [(text,) * 5]
    assert (f"billing/{text}".encode(),) in source.query("SELECT event_id FROM processed_events")


def test_schema_names_another_database(source, conn):
    name = f'a `b" %s ? :c {uuid.uuid4().hex}'
    quoted = f"`{name.replace('`', '``')}`"
    source.run_script(f"CREATE DATABASE {quoted}")
    with closing(source.connect(database=name)) as other:
        migrate(other)
    event_id = enqueue(conn, "Order", 1, idempotency_key="a", schema=name)
    assert [job.id for job in testing.enqueued(conn, schema=name)] == [event_id]
    assert testing.enqueued(conn) == []


def test_idempotent_ids_match_the_shared_vectors(source, conn):
    for case in VECTORS["idempotent_ids"]:
        source.query("UPDATE outbox_reader SET id_offset = ?", case["offset"])
        assert enqueue(conn, "Order", 1, queue=case["queue"], idempotency_key=case["key"]) == case["id"]
        conn.commit()


def test_a_user_that_may_only_insert_learns_the_grant_for_idempotency_keys(source):
    user = f"{source.name[:20]}@localhost"
    source.run_script(f"CREATE USER {user}; GRANT INSERT ON outbox_tasks TO {user}")
    with closing(source.connect(user=source.name[:20])) as conn:
        send.enqueue_many(conn, range(150))
        with pytest.raises(RuntimeError, match=r"run GRANT SELECT \(id_offset\) ON `outbox_reader` TO"):
            send.enqueue(conn, 1, idempotency_key="a")
        source.query(f"GRANT SELECT (id_offset) ON outbox_reader TO {user}")
        send.enqueue(conn, 1, idempotency_key="a")
        conn.commit()
        source.query("DELETE FROM outbox_reader")
        with pytest.raises(RuntimeError, match="outbox_reader has lost its row"):
            send.enqueue(conn, 1, idempotency_key="b")
    assert source.count() == 151


def test_times_are_rounded_up_to_seconds_by_the_servers_clock(source, conn):
    now = math.floor(time.time()) - 3600
    conn.query(f"SET time_zone = '+05:00', timestamp = {now}.5")
    start = datetime.fromtimestamp(now, UTC)
    for options in [
        {},
        {"delay": 0.001},
        {"delay": 60},
        {"run_at": start + timedelta(seconds=10.5)},
        {"run_at": start + timedelta(seconds=10.501)},
        {"run_at": start - timedelta(days=1)},
        {"run_at": datetime.now(UTC) + timedelta(days=3650)},
    ]:
        send.enqueue(conn, None, **options)
    conn.commit()
    delays = [delay for (delay,) in source.query("SELECT delay_seconds FROM outbox_tasks ORDER BY seq")]
    assert delays == [None, 1, 60, 10, 11, 0, 3650 * 86400]


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_batch_that_fails_in_a_later_statement_inserts_nothing(source, autocommit):
    source.query("ALTER TABLE outbox_tasks ADD CHECK (payload <> '249')")
    with closing(source.connect(autocommit=autocommit)) as conn:
        send.enqueue(conn, "before")
        with pytest.raises(pymysql.OperationalError, match=r"(?i)constraint"):
            send.enqueue_many(conn, range(250))
        send.enqueue(conn, "after")
        if not autocommit:
            conn.commit()
        assert payloads(source) == [b'"before"', b'"after"']


def test_only_a_single_payload_is_limited_by_max_allowed_packet(source):
    # A session keeps the value that it has started with.
    source.query(f"SET GLOBAL max_allowed_packet = {2 << 20}")
    try:
        conn = source.connect()
    finally:
        source.query("SET GLOBAL max_allowed_packet = DEFAULT")
    with closing(conn):
        send.enqueue_many(conn, ["é" * 100_000] * 20)
        enqueue(conn, "Order", 1, bytes(1_570_000))
        with pytest.raises(
            ValueError, match=r"^payload: .* max_allowed_packet is 2097152; raise that setting"
        ):
            enqueue(conn, "Order", 1, bytes(1_573_000))
        conn.commit()
    assert [len(payload) for payload in payloads(source)] == [200_002] * 20 + [1_570_000]


def test_an_id_that_was_recorded_without_a_name_counts_for_every_consumer(source, conn):
    source.query("INSERT INTO processed_events (event_id) VALUES ('1'), ('eu:2')")
    events = [("1", None), ("2", "eu"), ("1", "eu"), ("2", None)]
    for name in ["billing", "search"]:
        assert [once(conn, name, id_, store=store) for id_, store in events] == [False, False, True, True]


def wait_for_lock_waiter(source):
    is_inserting = "db = database() AND info LIKE 'INSERT INTO `processed_events`%'"
    wait_until(lambda: source.query(f"SELECT 1 FROM information_schema.processlist WHERE {is_inserting}"))


@pytest.mark.parametrize(("finish", "is_new"), [("commit", False), ("rollback", True)])
def test_once_waits_for_another_transaction_with_the_same_event(source, conn, finish, is_new):
    with ThreadPoolExecutor() as pool, closing(source.connect()) as first:
        assert once(first, "billing", "a")
        second = pool.submit(once, conn, "billing", "a")
        wait_for_lock_waiter(source)
        getattr(first, finish)()
        assert second.result() == is_new


@each_driver
def test_once_refuses_a_transaction_that_a_deadlock_has_ended(source, open_):
    with (
        open_(source, autocommit=True) as (conn, _),
        ThreadPoolExecutor() as pool,
        closing(source.connect()) as other,
    ):
        execute_script(conn, "START TRANSACTION")
        assert once(conn, "billing", "a")
        # The server rolls back the transaction that has written less.
        send.enqueue_many(other, range(50))
        assert once(other, "billing", "b")
        waiting = pool.submit(once, other, "billing", "a")
        wait_for_lock_waiter(source)
        with pytest.raises(Exception, match=str(ER.LOCK_DEADLOCK)):
            once(conn, "billing", "b")
        assert waiting.result()
        with pytest.raises(ValueError, match="the server has ended its transaction"):
            once(conn, "billing", "c")
    assert source.count("processed_events") == 0


@each_driver
def test_migrate_can_be_repeated_but_refuses_an_open_transaction(mysql, open_):
    source = MySqlSource(mysql, migrated=False)
    with open_(source, autocommit=False) as (conn, transaction):
        migrate(conn)
        reader = source.query("SELECT * FROM outbox_reader")
        migrate(conn)
        enqueue_job(conn, "mail", "send")
        with pytest.raises(ValueError, match="conn: has an open transaction"):
            migrate(conn)
        transaction.rollback()
    assert len(reader) == 1
    assert (source.query("SELECT * FROM outbox_reader"), source.count()) == (reader, 0)


def test_migrate_works_in_alembics_autocommit_block(mysql):
    source = MySqlSource(mysql, migrated=False)
    source.query("CREATE TABLE orders (id INT PRIMARY KEY)")
    with sqlalchemy.create_engine(sqlalchemy_url(source), poolclass=sqlalchemy.NullPool).connect() as conn:
        context = MigrationContext.configure(conn)
        with context.begin_transaction(_per_migration=True):
            conn.exec_driver_sql("SELECT * FROM orders")
            with pytest.raises(ValueError, match="autocommit_block"):
                migrate(conn)
            with context.autocommit_block():
                migrate(context.connection)
    assert source.count("outbox_reader") == 1


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("mariadb+mariadbconnector://me:a%40b@db:3307/shop?charset=latin1", "me:a%40b@db:3307/shop"),
        ("mysql+pymysql://me@/shop?unix_socket=/run/a%20b", "me@localhost/shop?socket=/run/a%20b"),
        ("mysql://me@%2Frun%2Fmysqld.sock/shop", "me@localhost/shop?socket=/run/mysqld.sock"),
        ("mysql://db/shop?ssl-mode=required&ssl-ca=/ca", "db/shop?ssl-mode=required&ssl-ca=/ca"),
        ("mysql+mysqldb://db/shop?ssl_mode=VERIFY_CA", "db/shop?ssl-mode=verify_ca"),
        ("mysql://db/shop?ssl_verify_identity=true&ssl_verify_cert=1", "db/shop?ssl-mode=verify_identity"),
        ("mysql://db/shop?ssl_check_hostname=false", "db/shop?ssl-mode=required"),
        ("mysql://db/shop?ssl_disabled=true", "db/shop?ssl-mode=disabled"),
        ("mysql://db/shop?ssl=true", "db/shop?ssl-mode=required"),
    ],
)
def test_the_urls_of_drivers_are_converted(given, expected):
    assert engine_url(given) == f"mysql://{expected}"


def test_a_worker_takes_sqlalchemys_url_and_never_drops_its_tls_options(source, conn, tmp_path):
    def run(parameters):
        url = sqlalchemy.make_url(sqlalchemy_url(source) + parameters)
        config = {"store": {"url": f"sqlite://{tmp_path}/store.db"}}
        worker = Worker(database=url, queue="mail", config=config, engine=os.environ["OUTBOX_BIN"], once=True)
        worker.handler("send")(lambda job: received.append(job.payload))
        worker.run()

    received = []
    send.enqueue(conn, "é")
    conn.commit()
    with pytest.raises(WorkerError, match="ssl_capath"):
        run("&ssl_capath=/etc/ssl")
    with pytest.raises(ValueError, match="cannot use the parameter read_default_file"):
        run("&read_default_file=my.cnf")
    run("&charset=utf8mb4")
    assert (received, source.count()) == (["é"], 0)
