"""Django's database connections around the jobs of a worker."""

import json
import sys
from contextlib import closing
from urllib.parse import urlsplit

import pymysql
import pytest

from databases import Database

PROGRAM = """
import asyncio, json, sys, threading
import django, pymysql
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection, connections, transaction
from django.utils import translation
from outbox_client import Worker

pymysql.install_as_MySQLdb()
url, databases, concurrency = json.loads(sys.argv[1])
settings.configure(DATABASES={alias: each | {"CONN_MAX_AGE": None} for alias, each in databases.items()})
django.setup()
worker = Worker(url, "mail", concurrency=concurrency)

def query(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)

class Importer:
    def __init__(self):
        self.rows = self.read()

    def read(self):
        with transaction.atomic():
            yield

@worker.handler("plain")
def plain(job):
    for step in job.payload:
        if step == "begin":
            transaction.atomic().__enter__()
        elif step == "manual":
            transaction.set_autocommit(False)
        elif step == "commit":
            transaction.commit()
        elif step == "abandon a generator":
            next(Importer().rows)
        elif step == "lose the connection":
            other = connections.create_connection("default")
            other.cursor().execute("KILL %s", [connection.connection.thread_id()])
            other.close()
        elif step == "collect garbage":
            __import__("gc").collect()
        else:
            query(step)

@worker.handler("async")
async def asynchronous(job):
    await sync_to_async(plain)(job)

@worker.handler("wrapped")
def wrapped(job):
    return asynchronous(job)

@worker.handler("atomic")
def atomic(job):
    with transaction.atomic():
        plain(job)

@worker.handler("hold")
async def hold(job):
    await asynchronous(job)
    print("holding", flush=True)
    await asyncio.Event().wait()

@worker.handler("use")
def use(job):
    aliases, open_before = job.payload
    assert [each.alias for each in connections.all() if each.connection] == open_before
    for alias in aliases:
        connections[alias].cursor().execute("SELECT 1")

@worker.handler("language")
def language(job):
    assert translation.get_language() == "en-us"
    translation.activate("de")

worker.run()
"""


class DjangoWorker:
    def __init__(self, mock, database, process):
        self.mock, self.database, self.process = mock, database, process

    def error_of(self, job_type, *steps):
        """Runs a job, and returns its error or None."""
        token = f"{self.mock.add_job(job_type, payload=steps)}.1"
        [outcome] = self.process.wait_until(
            lambda: [each for each in self.mock.answered if each["token"] == token]
        )
        return outcome.get("error")

    def entries(self):
        return [name for (name,) in self.database.query("SELECT name FROM entries ORDER BY name")]


def insert(name):
    return f"INSERT INTO entries VALUES ('{name}')"


class MariaDb:
    def __init__(self, socket):
        self._socket = socket
        self.settings = {"ENGINE": "django.db.backends.mysql", "NAME": "shop", "USER": "root", "HOST": socket}
        with closing(pymysql.connect(unix_socket=socket, user="root")) as conn:
            conn.query("DROP DATABASE IF EXISTS shop")
            conn.query("CREATE DATABASE shop")

    def query(self, sql):
        options = {"unix_socket": self._socket, "user": "root", "database": "shop", "autocommit": True}
        with closing(pymysql.connect(**options)) as conn, conn.cursor() as cursor:
            cursor.execute(sql)
            return list(cursor.fetchall())


@pytest.fixture
def start_django(request, mock, start, tmp_path):
    def create_database(backend):
        if backend == "mysql":
            database = MariaDb(request.getfixturevalue("mysql").socket)
            return database, database.settings
        database = Database(
            tmp_path, request.getfixturevalue("postgres") if backend == "postgresql" else None
        )
        url = urlsplit(database.url)
        server = {"NAME": url.path[1:], "USER": url.username, "HOST": url.hostname, "PORT": url.port}
        location = server if database.is_postgres else {"NAME": str(database.path)}
        return database, {"ENGINE": f"django.db.backends.{backend}", **location}

    def start_program(concurrency=1, backend="postgresql", aliases=("default",)):
        database, settings = create_database(backend)
        database.query("CREATE TABLE entries (name text)")
        arguments = json.dumps([mock.url, dict.fromkeys(aliases, settings), concurrency])
        return DjangoWorker(mock, database, start([sys.executable, "-c", PROGRAM, arguments]))

    return start_program


def test_a_broken_connection_fails_at_most_one_job(start_django):
    worker = start_django()
    for job_type in ["plain", "async"]:
        assert worker.error_of(job_type, "SELECT pg_terminate_backend(pg_backend_pid())")
        assert not worker.error_of(job_type, "SELECT 1")
    assert not worker.error_of("plain", "CREATE TEMP TABLE kept ()")
    assert not worker.error_of("plain", "TABLE kept")
    worker.database.query(
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE query = 'TABLE kept'"
    )
    assert not worker.error_of("plain", "SELECT 1")
    assert not any(worker.error_of("language") for _ in range(3))


def test_each_async_job_has_its_own_connection_until_it_ends(start_django, mock):
    worker = start_django(concurrency=2)
    mock.add_job("hold", payload=["begin", insert("uncommitted")])
    worker.process.wait_for("holding")
    for job_type in ["async", "wrapped"]:
        assert not worker.error_of(job_type, insert(job_type))
    assert worker.entries() == ["async", "wrapped"]
    sessions = (
        "SELECT state FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'INSERT%'"
    )
    worker.process.wait_until(lambda: worker.database.query(sessions) == [("idle in transaction",)])


def test_a_job_that_leaves_a_transaction_open_fails_and_affects_no_other(start_django):
    worker = start_django()
    for job_type in ["plain", "async", "wrapped"]:
        assert "returned with an open transaction" in worker.error_of(job_type, "begin", insert("lost"))
        assert not worker.error_of(job_type, insert(job_type))
    assert "discarding a connection" in worker.process.output
    assert worker.error_of("plain", "abandon a generator", "SELECT 1 / 0")
    assert not worker.error_of("atomic", insert("before"), "collect garbage", insert("later"))
    assert worker.entries() == ["async", "before", "later", "plain", "wrapped"]


@pytest.mark.parametrize("backend", ["sqlite3", "postgresql"])
def test_without_autocommit_only_uncommitted_writes_fail_a_job(start_django, backend):
    worker = start_django(backend=backend)
    for job_type in ["plain", "async"]:
        assert "commit or roll back" in worker.error_of(job_type, "manual", insert("lost"))
        assert worker.error_of(job_type, "BEGIN", insert("lost"))
        assert not worker.error_of(job_type, "manual", insert(job_type), "commit", "SELECT * FROM entries")
    assert worker.entries() == ["async", "plain"]


def test_on_mysql_any_open_transaction_fails_the_job_and_affects_no_other(start_django):
    worker = start_django(backend="mysql")
    for job_type in ["plain", "async"]:
        for steps in [
            ("manual", insert("lost")),
            ("BEGIN", insert("lost")),
            ("manual", "SELECT * FROM entries"),
        ]:
            assert "commit or roll back" in worker.error_of(job_type, *steps)
        assert worker.error_of(job_type, "BEGIN", insert("lost"), "SELECT missing")
        assert not worker.error_of(job_type, insert(job_type))
        assert not worker.error_of(job_type, "manual", insert(job_type), "commit")
    assert worker.entries() == ["async", "async", "plain", "plain"]


def test_on_mysql_the_next_job_has_the_same_session_and_isolation_level(start_django):
    worker = start_django(backend="mysql")
    assert not worker.error_of("plain", "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE")
    level = "SELECT trx_isolation_level FROM information_schema.innodb_trx WHERE trx_mysql_thread_id > 0"
    assert not worker.error_of("atomic", insert("begun"), f"UPDATE entries SET name = ({level})")
    assert worker.entries() == ["SERIALIZABLE"]


def test_on_mysql_a_connection_that_was_closed_during_a_job_fails_it_only_without_autocommit(start_django):
    worker = start_django(backend="mysql")
    assert not worker.error_of("plain", insert("kept"), "lose the connection")
    assert "commit or roll back" in worker.error_of("plain", "manual", insert("lost"), "lose the connection")
    assert not worker.error_of("plain", insert("later"))
    assert worker.entries() == ["kept", "later"]


@pytest.mark.parametrize("backend", ["sqlite3", "postgresql", "mysql"])
def test_a_thread_keeps_only_the_default_connection_and_those_of_its_last_job(start_django, backend):
    worker = start_django(backend=backend, aliases=["default", "a", "b"])
    for aliases, open_before in [
        (["default", "a"], []),
        (["a"], ["default", "a"]),
        (["b"], ["default", "a"]),
        ([], ["default", "b"]),
        ([], ["default"]),
    ]:
        assert not worker.error_of("use", aliases, open_before)
