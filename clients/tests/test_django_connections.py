"""Django's database connections around the jobs of a worker."""

import sys

import pytest

from databases import Database

PROGRAM = """
import asyncio, sys, threading
import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection, transaction
from django.utils import translation
from outbox_client import Worker

database = {"ENGINE": "django.db.backends." + sys.argv[5], "NAME": sys.argv[3], "USER": "postgres"}
database |= {"HOST": "127.0.0.1", "PORT": sys.argv[2], "CONN_MAX_AGE": None}
settings.configure(DATABASES={"default": database})
django.setup()
worker = Worker(sys.argv[1], "mail", concurrency=int(sys.argv[4]))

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


@pytest.fixture
def start_django(mock, postgres, start, tmp_path):
    def start_program(concurrency=1, backend="postgresql"):
        database = Database(tmp_path, postgres if backend == "postgresql" else None)
        database.query("CREATE TABLE entries (name text)")
        name = database.url.rsplit("/", 1)[1] if database.is_postgres else database.path
        arguments = [mock.url, postgres.rsplit(":", 1)[1], name, str(concurrency), backend]
        return DjangoWorker(mock, database, start([sys.executable, "-c", PROGRAM, *arguments]))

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
