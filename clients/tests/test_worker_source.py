"""The Python and TypeScript workers whose engine reads a source."""

import json
import os
import signal
import sqlite3
import uuid
from contextlib import closing

import pytest

from conftest import SCHEMA
from outbox_client import enqueue, enqueue_job
from outbox_client.migrations import migrate
from processes import engine_of, is_running, wait_until
from scenarios import wait_until_started
from servers import BUSY_TIMEOUT, create_database, mysql_server
from sources import MySqlSource, SqliteSource

OTHER_STORE = "is reading it into another store"
UNCOVERED = "does not include it"

# The engine decides these cases, and the others show that each client obeys it.
only_python = pytest.mark.parametrize("language", ["python"])


@pytest.fixture
def work(start_worker, tmp_path):
    """Starts a worker for the application's `database`. A store is a URL, or the name of a SQLite file."""

    def start(database, store="store", source_url=None, config=None, **options):
        tables = {"store": {"url": store if "://" in store else f"sqlite://{tmp_path}/{store}.db"}}
        tables |= {"source": {"url": source_url}} if source_url else {}
        return start_worker(None, database=database, config=tables | (config or {}), **options)

    return start


def add_job(source, job_type, payload=None):
    with closing(source.connect()) as conn:
        job_id = enqueue_job(conn, "mail", job_type, payload, schema=source.schema)
        conn.commit()
    return job_id


def wait_until_served(worker, source):
    add_job(source, "succeed")
    worker.wait_until(lambda: source.count() == 0)


def wait_for_lease(worker, source):
    worker.wait_until(lambda: source.count("outbox_reader WHERE token <> 0 AND holder IS NOT NULL"))


def assert_refused(worker, reason):
    assert worker.wait() == 1
    assert reason in worker.output


def tenants(mysql, *names):
    prefix = f"t{uuid.uuid4().hex}_"
    pattern = f"mysql://root@127.0.0.1:{mysql.port}/{prefix}*"
    return pattern, *(MySqlSource(mysql, prefix + name) for name in names)


@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
def test_once_creates_the_store_and_finishes_only_the_committed_work(source, work, engine, request, tmp_path):
    with closing(source.connect()) as conn:
        for name, finish in [("undone", conn.rollback), ("committed", conn.commit)]:
            enqueue(conn, "Order", name, {})
            enqueue_job(conn, "mail", "show_tenant", name)
            finish()
    store = "store"
    if engine == "postgres":
        store = create_database(request.getfixturevalue("postgres"), f"test_{uuid.uuid4().hex}")
    events = tmp_path / "events.jsonl"
    config = {"queues": {"default": {"sink": "out"}}, "sinks": {"out": {"type": "file", "path": str(events)}}}
    worker = work(source, store, config=config, once=True)
    assert worker.wait() == 0
    assert [json.loads(line)["aggregate_id"] for line in events.read_text().splitlines()] == ["committed"]
    assert [line for line in worker.output.splitlines() if "tenant of" in line] == [
        "tenant of committed: null"
    ]
    assert source.count() == 0


def test_once_runs_a_job_that_reaches_the_source_while_another_runs(mysql_source, work, release):
    first = add_job(mysql_source, "wait")
    worker = work(mysql_source, once=True, config={"source": {"poll_interval": "10s"}})
    wait_until_started(worker, first)
    add_job(mysql_source, "show_tenant", "later")
    release(first)
    assert worker.wait() == 0
    assert "tenant of later" in worker.output


def test_the_job_of_a_killed_worker_runs_again_and_keeps_its_row_until_then(
    outbox, mysql_source, work, release
):
    config = {"sweeper": {"interval": "200ms"}, "store": {"url": outbox.url}}
    if outbox.schema:
        config["store"]["postgres"] = {"schema": outbox.schema}
    job_id = add_job(mysql_source, "wait")
    killed = work(mysql_source, config=config)
    wait_until_started(killed, job_id)
    engine = engine_of(killed)
    os.kill(engine, signal.SIGSTOP)
    killed.kill()
    os.kill(engine, signal.SIGKILL)
    wait_until(lambda: not is_running(engine) and not outbox.sessions())
    add_job(mysql_source, "show_tenant", "later")
    outbox.query(f"UPDATE outbox_claims SET lease_until = {'now()' if outbox.is_postgres else 1}")
    mysql_source.query("UPDATE outbox_reader SET lease_until = '2000-01-01'")

    worker = work(mysql_source, config=config, concurrency=2)
    wait_until_started(worker, job_id)
    worker.wait_for("tenant of later")
    assert mysql_source.query("SELECT count(*) FROM outbox_tasks WHERE id = ?", job_id) == [(1,)]
    release(job_id)
    worker.wait_until(lambda: mysql_source.count() == 0)
    assert outbox.row(job_id, "status, lost_count") == ("PUBLISHED", 1)


def test_two_workers_share_one_store(mysql_source, work, release):
    jobs = [add_job(mysql_source, "wait") for _ in range(2)]
    workers = [work(mysql_source, concurrency=1) for _ in jobs]
    for worker in workers:
        worker.wait_for("started ")
    for job_id in jobs:
        release(job_id)
    workers[0].wait_until(lambda: mysql_source.count() == 0)
    assert [worker.stop() for worker in workers] == [0, 0]
    assert [sum(worker.output.count(f"started {job_id}") for worker in workers) for job_id in jobs] == [1, 1]


def test_a_second_store_is_refused_although_the_source_has_never_had_a_row(mysql_source, work):
    first = work(mysql_source)
    wait_for_lease(first, mysql_source)
    assert_refused(work(mysql_source, "second", once=True), OTHER_STORE)
    wait_until_served(first, mysql_source)


@only_python
def test_a_second_store_is_refused_while_all_tenants_are_idle(mysql, work):
    pattern, template, acme = tenants(mysql, "a", "acme")
    add_job(acme, "succeed")
    assert work(acme, source_url=pattern, once=True).wait() == 0
    first = work(acme, source_url=pattern)
    first.wait_until(lambda: acme.count("outbox_reader WHERE lease_until > UTC_TIMESTAMP()"))
    assert_refused(work(acme, "second", source_url=pattern, once=True), OTHER_STORE)
    assert template.query("SELECT token, holder FROM outbox_reader") == [(0, None)]


def test_a_running_worker_stops_when_another_store_takes_its_source(tmp_path, work):
    source = SqliteSource(tmp_path)
    worker = work(source)
    wait_until_served(worker, source)
    lease = "unixepoch() + 55"
    source.query(f"UPDATE outbox_reader SET token = 7, holder = 'other#1/', lease_until = {lease}")
    assert_refused(worker, OTHER_STORE)


@only_python
def test_the_lease_of_a_dead_store_only_delays_the_start(mysql_source, work):
    lease = "UTC_TIMESTAMP(6) + INTERVAL 5 SECOND"
    mysql_source.query(f"UPDATE outbox_reader SET token = 7, holder = 'lost#1/', lease_until = {lease}")
    assert work(mysql_source, once=True).wait() == 0


@only_python
def test_a_process_of_the_same_store_is_not_refused_during_its_reset(mysql_source, work, tmp_path):
    peer = work(mysql_source, config={"relay": {"name": "peer"}})
    wait_for_lease(peer, mysql_source)
    with closing(sqlite3.connect(tmp_path / "store.db", timeout=BUSY_TIMEOUT)) as store:
        peer.wait_until(lambda: store.execute("SELECT 1 FROM outbox_relays").fetchall())
    assert peer.stop() == 0
    worker, lease = work(mysql_source, once=True), "UTC_TIMESTAMP(6) + INTERVAL 15 SECOND"

    def has_ended_despite_a_renewal():
        mysql_source.query(f"UPDATE outbox_reader SET token = 7, holder = 'peer#1/', lease_until = {lease}")
        return worker.popen.poll() is not None

    wait_until(has_ended_despite_a_renewal)
    assert worker.wait() == 0


def test_a_database_outside_the_pattern_is_refused(mysql, mysql_source, work):
    pattern, _ = tenants(mysql, "acme")
    assert_refused(work(mysql_source, source_url=pattern), UNCOVERED)


def test_the_workers_schema_is_the_source_and_a_pattern_must_include_it(postgres_source, work):
    for postgres_source.schema in ["tenant_acme", SCHEMA]:
        with postgres_source.connect() as conn:
            migrate(conn, schema=postgres_source.schema, source=True)
        add_job(postgres_source, "show_tenant", "job")
    worker = work(postgres_source, once=True)
    assert (worker.wait(), worker.output.count("tenant of job: null")) == (0, 1)

    pattern = {"source": {"schema": "tenant_*"}}
    assert_refused(work(postgres_source, config=pattern), UNCOVERED)
    postgres_source.schema = "tenant_acme"
    worker = work(postgres_source, config=pattern, once=True)
    assert (worker.wait(), worker.output.count('tenant of job: "tenant_acme"')) == (0, 1)


def test_a_postgresql_store_is_refused_as_a_source(create_outbox, work):
    assert_refused(work(create_outbox("postgres")), "store.url")


@only_python
def test_a_file_outside_the_pattern_is_refused(tmp_path, work):
    central, acme = SqliteSource(tmp_path, "central"), SqliteSource(tmp_path, "tenant_acme")
    pattern = f"sqlite://{tmp_path}/tenant_*.db"
    assert_refused(work(central, source_url=pattern), UNCOVERED)
    assert work(acme, source_url=pattern, once=True).wait() == 0


@only_python
def test_the_server_counts_and_not_its_address(mysql_source, work):
    assert work(mysql_source, source_url=mysql_source.socket_url, once=True).wait() == 0
    with mysql_server() as other:
        namesake = MySqlSource(other, mysql_source.name)
        assert_refused(work(namesake, source_url=mysql_source.url), UNCOVERED)


@only_python
def test_a_source_without_tables_is_refused(mysql, work):
    assert_refused(work(MySqlSource(mysql, migrated=False)), "migrate")


@only_python
def test_a_wrong_password_or_a_missing_privilege_is_refused(mysql_source, work):
    user = f"u{uuid.uuid4().hex[:16]}"
    mysql_source.query(f"CREATE USER {user} IDENTIFIED BY 'secret'")
    mysql_source.query(f"GRANT SELECT, INSERT ON {mysql_source.name}.* TO {user}")
    for password, reason in [("wrong", "Access denied"), ("secret", "command denied")]:
        url = mysql_source.url.replace("root@", f"{user}:{password}@")
        assert_refused(work(mysql_source, source_url=url), reason)


def test_a_relative_path_creates_no_second_store_in_another_directory(source, work, tmp_path):
    add_job(source, "succeed")
    assert work(source, "sqlite://store.db", once=True).wait() == 0
    (tmp_path / "store.db").rename(tmp_path / "elsewhere.db")
    assert_refused(work(source, "sqlite://store.db", once=True), "absolute path")
    assert not (tmp_path / "store.db").exists()
