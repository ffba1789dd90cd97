"""The Django app: its settings, migrations and task backend."""

import json
import shlex
from pathlib import Path

import pytest

from databases import Database
from django_project import Project
from outbox_client import enqueue_job, get_job

PASSWORD = "p@ss/w:o?r#d%20 &,'ü+="

ROUTED_SETTINGS = """
class Router:
    def allow_migrate(self, db, app_label, **hints):
        return db == "jobs"
    def db_for_write(self, model, **hints):
        return "jobs"
    db_for_read = db_for_write

DATABASE_ROUTERS = [Router()]
DATABASES["default"]["OPTIONS"] = {}
DATABASES["jobs"] = {"ENGINE": "django.db.backends.postgresql", "PASSWORD": %r, "OPTIONS": {
    "service": "shop", "assume_role": "shop owner", "options": "-c search_path=missing,shop"}}
"""

TASKS = """
import pathlib
from django.tasks import task
from outbox_client import Permanent
from outbox_client.django import outbox
from .models import Order

outbox.queue("tasks-slow", retry={"initial": "10ms"})

@task
def note(name, *, repeat=1):
    with open("notes", "a") as notes:
        print(name, file=notes)
    return name * repeat or None

@task(takes_context=True, queue_name="slow")
async def flaky(context):
    if context.attempt == 1:
        raise KeyError("first attempt")
    return [context.attempt, context.task_result.id, await Order.objects.acount()]

@task
def broken():
    raise Permanent("for good")

@task
def grouped():
    raise ExceptionGroup("tasks", [Permanent("for good")])

def undeclared():
    pathlib.Path("called").touch()
"""

TASK_SETTINGS = """
TASKS = {"default": {"BACKEND": "outbox_client.django.backend.OutboxBackend", "QUEUES": ["default", "slow"]}}
"""

ENQUEUE_TASKS = """
import asyncio, contextlib, datetime, json
from django.db import connection, transaction
from outbox_client import enqueue_job
from shop.tasks import *

with contextlib.suppress(KeyError), transaction.atomic():
    note.enqueue("rolled back")
    raise KeyError
with contextlib.suppress(TypeError, ValueError):
    note.enqueue({1: "a", "1": "b"})
    raise AssertionError("a value would be lost")
tomorrow = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
for job_type in ["shop.tasks.undeclared", "shop.unused.undeclared"]:
    enqueue_job(connection, "tasks-default", job_type, {"args": [], "kwargs": {}})
results = [
    note.enqueue("low", repeat=2), note.using(priority=9).enqueue("high", repeat=0),
    note.enqueue("big", repeat=30_000), note.using(run_after=tomorrow).enqueue("later"),
    asyncio.run(flaky.aenqueue()), broken.enqueue(),
]
assert {result.status for result in results} == {"READY"}
pathlib.Path("ids").write_text(json.dumps([result.id for result in results]))
"""

CHECK_RESULTS = """
import json, pathlib, pytest
from django.db import connection
from django.tasks import default_task_backend, exceptions, signals
from outbox_client import testing
from outbox_client.django import outbox
from shop.tasks import grouped, note

low, high, big, later, flaky, broken = map(default_task_backend.get_result, json.load(open("ids")))
assert (low.return_value, low.args, low.kwargs, low.attempts) == ("lowlow", ["low"], {"repeat": 2}, 1)
assert low.enqueued_at <= low.finished_at
assert (high.return_value, high.task.priority) == (None, 9)
with pytest.raises(ValueError, match="was not stored: it has 90012 bytes"):
    big.return_value
assert later.status == "READY" and later.task.run_after > low.finished_at
assert flaky.return_value == [2, flaky.id, 0] and flaky.task.queue_name == "slow"
assert [error.exception_class for error in flaky.errors] == [KeyError]
assert 'raise KeyError("first attempt")' in flaky.errors[0].traceback
assert broken.status == "FAILED" and [error.traceback for error in broken.errors] == ["for good"]
for unknown in ["nonsense", "00000000-0000-0000-0000-000000000000"]:
    with pytest.raises(exceptions.TaskResultDoesNotExist):
        note.get_result(unknown)

testing.reset(connection)
result = note.enqueue("drained")
testing.drain(outbox, connection)
result.refresh()
assert result.return_value == "drained"

finished = []
signals.task_finished.connect(lambda task_result, **_: finished.append(task_result.status), weak=False)
grouped.enqueue()
assert [job.state for job in testing.drain(outbox, connection, raise_errors=False)] == ["failed"]
assert finished == ["FAILED"]
"""

SINK_SETTINGS = """
OUTBOX = {"CONFIG": {
    "queues": {"Orders.v1": {"sink": "My-Log"}, "reports": {"max_retries": 1}},
    "sinks": {"My-Log": {"type": "file", "path": "events.jsonl"}},
}}
DATABASES["other"] = DATABASES["default"]
"""

DRAIN_TEST = """
from django.db import connection
from django.test import TestCase
from outbox_client import enqueue_job, testing
from outbox_client.django import outbox

class Tests(TestCase):
    def test_drain(self):
        enqueue_job(connection, "other", "ping")
        self.assertEqual([job.state for job in testing.drain(outbox, connection)], ["completed"])
"""

ENQUEUEING_MIGRATION = """
from django.db import migrations, models
from outbox_client import enqueue

def backfill(apps, schema_editor):
    enqueue(schema_editor.connection, "Order", 1, idempotency_key="backfill")

class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial"), ("outbox_client", "0001_initial")]
    operations = [
        migrations.RunPython(backfill), migrations.AddField("Order", "note", models.TextField(null=True))]
"""

EVENT_TESTS = """
from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase
from outbox_client import enqueue, testing
from outbox_client.django import outbox
from .jobs import ping

class Tests:
    def setUp(self):
        enqueue(connection, "Order", 1)
        testing.reset(connection)

    def test_events(self):
        with transaction.atomic():
            ids = [ping.enqueue(connection, key=("Order", 1)), ping.enqueue(connection, unique_key=1)]
            ids.append(enqueue(connection, "Order", 1, idempotency_key="backfill"))
            assert [job.id for job in testing.enqueued(connection)] == ids
            assert [job.state for job in testing.drain(outbox, connection)] == ["completed"] * 2

class InTestCase(Tests, TestCase):
    pass

class Committing(Tests, TransactionTestCase):
    pass
"""

TENANT_SETTINGS = """
DATABASES["acme"] = DATABASES["default"] | {"NAME": "acme.db"}
"""

TENANT_TESTS = """
import pytest, uuid
from django.db import connection, connections, transaction
from django.test import TestCase, TransactionTestCase
from outbox_client import enqueue, enqueue_job, testing
from shop.jobs import Receipt, send_receipt
from shop.tasks import note

ENQUEUES = [
    lambda conn: enqueue(conn, "Order", 1),
    lambda conn: enqueue_job(conn, "mail", "welcome", idempotency_key=str(uuid.uuid4())),
    lambda conn: send_receipt.enqueue(conn, Receipt(1)),
    lambda conn: send_receipt.enqueue_many(conn, [Receipt(1)]),
    lambda conn: note.enqueue("a task"),
]

class Tests:
    databases = {"default", "acme"}

    def tearDown(self):
        # Unlike an enqueue, this is allowed inside another database's transaction.
        with transaction.atomic(using="acme"):
            for alias in connections:
                testing.reset(connections[alias])

    def counts(self):
        return [len(testing.enqueued(connections[alias])) for alias in ["default", "acme"]]

    def test_an_enqueue_outside_the_tenants_transaction_is_refused(self):
        with transaction.atomic(using="acme"):
            for each in ENQUEUES:
                with pytest.raises(ValueError, match="'default' is in autocommit mode while 'acme' is"):
                    each(connection)
            ENQUEUES[0](connections["acme"])
        assert self.counts() == [0, 1]

    def test_an_enqueue_without_any_transaction_or_in_its_own_is_accepted(self):
        for each in ENQUEUES:
            each(connection)
            with transaction.atomic(using="acme"), transaction.atomic():
                each(connection)
        assert self.counts() == [10, 0]

class InTestCase(Tests, TestCase):
    pass

class Committing(Tests, TransactionTestCase):
    def test_an_enqueue_on_commit_is_accepted(self):
        with transaction.atomic(using="acme"):
            transaction.on_commit(lambda: note.enqueue("a task"), using="acme")
        assert self.counts() == [1, 0]
"""


def test_a_job_cannot_commit_alone_inside_the_transaction_of_another_database(tmp_path, start):
    project = Project(tmp_path, start)
    project.append("mysite/settings.py", TASK_SETTINGS + TENANT_SETTINGS)
    project.append("shop/tasks.py", TASKS)
    project.append("shop/test_tenants.py", TENANT_TESTS)
    assert "Ran 5 tests" in project.manage("test", "shop.test_tenants")


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_django_tasks_run_and_have_results(request, dialect, tmp_path, start):
    project = Project(tmp_path, start, request.getfixturevalue("postgres") if dialect == "postgres" else None)
    project.append("mysite/settings.py", TASK_SETTINGS)
    project.append("shop/tasks.py", TASKS)
    project.append("shop/unused.py", "open('called', 'w')")
    project.manage("migrate")
    project.shell(ENQUEUE_TASKS)
    worker = project.start_worker("--concurrency", "1")
    settled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL"
    worker.wait_until(lambda: project.database.query(settled) == [(5,)])
    assert worker.stop() == 0
    assert (project.directory / "notes").read_text().split() == ["high", "low", "big"]
    assert not (project.directory / "called").exists()
    project.shell(CHECK_RESULTS)


def test_the_worker_connects_as_django_does_to_a_routed_database(postgres, tmp_path, start):
    project, database = Project(tmp_path, start), Database(tmp_path, postgres)
    password = PASSWORD.replace("'", "''")
    database.query(f"""CREATE ROLE "shop owner"; CREATE SCHEMA shop AUTHORIZATION "shop owner";
        CREATE ROLE shop_login LOGIN NOINHERIT PASSWORD '{password}' IN ROLE "shop owner" """)
    [(rules, sockets, port, name)] = database.query("""SELECT current_setting('hba_file'),
        current_setting('unix_socket_directories'), current_setting('port'), current_database()""")
    rules = Path(rules)
    rules.write_text(
        f"local all shop_login scram-sha-256\nhost all shop_login all reject\n{rules.read_text()}"
    )
    database.query("SELECT pg_reload_conf()")
    project.append("services", f"[shop]\nhost={sockets}\nport={port}\ndbname={name}\nuser=shop_login\n")
    project.environment["PGSERVICEFILE"] = "services"
    project.append("mysite/settings.py", ROUTED_SETTINGS % PASSWORD)

    assert "WARNINGS" not in project.manage("migrate")
    assert project.database.query("SELECT name FROM sqlite_master WHERE name LIKE 'outbox%'") == []
    assert "--database" in project.manage("outbox_worker", code=1)
    project.manage("migrate", "--database", "jobs")
    project.shell("from shop.orders import place_order; place_order('a@example.org')")
    assert "send_receipt" in project.manage("outbox", "--database", "jobs", "list", "--queue", "mail")
    worker = project.start_worker("--database", "jobs", "--queue", "mail", "--reload")
    worker.wait_until(lambda: database.query("SELECT 1 FROM shop.outbox_tasks WHERE status = 'PUBLISHED'"))

    # The new process is stopped during its imports, before it has signal handlers.
    project.append("shop/jobs.py", "import time; print('the new code'); time.sleep(600)")
    worker.wait_for("the new code")
    assert worker.stop() == 0
    assert "p@ss" not in worker.output
    assert "p%40ss" not in worker.output


def test_the_engine_connects_to_hostaddr_and_gets_the_host_for_verification(postgres, tmp_path, start):
    project = Project(tmp_path, start, postgres)
    settings = {"HOST": "db.invalid", "OPTIONS": {"hostaddr": "127.0.0.1"}}
    project.append("mysite/settings.py", f'DATABASES["default"] |= {settings!r}\n')
    output = project.shell("from outbox_client.django._database import *; print(engine_database('default'))")
    assert "host=db.invalid&hostaddr=127.0.0.1&" in output
    project.manage("migrate")
    project.manage("outbox_worker", "--once")


@pytest.mark.parametrize("name", ["requirepeer", "sslcrl", "sslcrldir"])
def test_the_worker_refuses_a_security_option_that_its_engine_cannot_honor(postgres, tmp_path, start, name):
    project = Project(tmp_path, start, postgres)
    # libpq ignores these options on a TCP connection without TLS.
    project.append("mysite/settings.py", f'DATABASES["default"]["OPTIONS"] = {{{name!r}: "unused"}}\n')
    assert f"{name} in the URL is not supported" in project.manage("outbox_worker", "--once", code=1)


def test_a_new_package_has_an_unapplied_migration_and_mistakes_are_reported(tmp_path, start):
    project = Project(tmp_path, start)
    assert "manage.py migrate" in project.manage("outbox_worker", code=1)
    project.manage("migrate")
    assert project.database.query("PRAGMA journal_mode") == [("wal",)]
    project.manage("makemigrations", "--check")
    current = project.database.describe()

    # Go back to an earlier release's tables, and to Django's records of an earlier package.
    records = project.database.query("SELECT sql FROM sqlite_master WHERE name = 'django_migrations'")[0][0]
    for path in project.directory.glob("shop.db*"):
        path.unlink()
    old = Database(project.directory, None, "722e7b8", "shop")
    old.query(records)
    for name in ["0001_initial", "0002_upgrade", "0002_postgres_33_sqlite_10"]:
        old.query(f"INSERT INTO django_migrations VALUES (NULL, 'outbox_client', '{name}', '2020-01-01')")
    assert "Applying outbox_client.0002_upgrade" in project.manage("migrate")
    assert set(old.describe()) >= set(current)

    project.append("mysite/settings.py", 'DATABASES["default"]["OPTIONS"] = {}\nOUTBOX = {"config": {}}')
    output = project.manage("check", code=1)
    assert '"transaction_mode": "IMMEDIATE"' in output
    assert "unknown key 'config'" in output


def test_the_worker_waits_for_its_database_and_follows_a_new_password(postgres, tmp_path, start):
    project = Project(tmp_path, start, postgres)
    database, passwords = project.database, project.directory / "passwords"
    project.manage("migrate")
    database.query("CREATE ROLE rotating SUPERUSER PASSWORD 'old'")
    rules = Path(database.query("SHOW hba_file")[0][0])
    rules.write_text(f"host all rotating all scram-sha-256\n{rules.read_text()}")
    database.query("SELECT pg_reload_conf()")
    passwords.touch(0o600)
    passwords.write_text("*:*:*:*:old")
    project.environment |= {"PGUSER": "rotating", "PGPASSFILE": str(passwords)}
    project.append("shop/jobs.py", "@outbox.job(queue='mail')\ndef ping(): pass\n")

    def runs_a_job():
        with database.connect() as conn:
            job_id = enqueue_job(conn, "mail", "ping")
            worker.wait_until(lambda: get_job(conn, job_id).state == "completed")

    worker = project.start_worker("--queue", "mail")
    worker.wait_for("cannot connect to the database; retrying")
    database.query("ALTER ROLE rotating LOGIN")
    runs_a_job()
    passwords.write_text("*:*:*:*:new")
    database.query("ALTER ROLE rotating PASSWORD 'new'")
    database.query("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'rotating'")
    runs_a_job()
    assert worker.stop() == 0


def test_tests_need_neither_migrations_nor_the_task_backend_nor_an_import_of_the_jobs(tmp_path, start):
    project = Project(tmp_path, start)
    project.append("mysite/settings.py", 'DATABASES["default"]["TEST"] = {"MIGRATE": False}\n')
    project.append("shop/jobs.py", "@outbox.job(queue='other')\ndef ping(): pass\n")
    project.append("shop/jobs.py", "outbox.queue('tasks-default', max_retries=0)\n")
    project.append("shop/test_drain.py", DRAIN_TEST)
    project.manage("test", "shop.test_drain")


def test_migrations_and_tests_can_enqueue_events_whose_trigger_waits_for_the_commit(
    postgres, tmp_path, start
):
    project = Project(tmp_path, start, postgres)
    project.append("shop/jobs.py", "@outbox.job(queue='other')\ndef ping(): pass\n")
    project.append("shop/migrations/0002_backfill.py", ENQUEUEING_MIGRATION)
    project.append("shop/test_events.py", EVENT_TESTS)
    assert "Ran 2 tests" in project.manage("test", "shop.test_events")


def test_manage_py_runs_the_command_line_on_the_projects_database(tmp_path, start):
    project = Project(tmp_path, start)
    project.manage("migrate")
    project.shell(
        "import outbox_client, django.db; outbox_client.enqueue_job(django.db.connection, 'mail', 'a')"
    )
    assert '"event_type":"a"' in project.manage("outbox", "list", "--format", "json")
    assert "Usage: outbox" in project.manage("outbox", "nonsense", code=2)
    output = project.shell(
        "from django.core.management import *; call_command('outbox', 'status'); print('back')"
    )
    assert output.index("mail") < output.index("back")
    assert project.manage("outbox", "--version").startswith("outbox ")


def test_the_command_that_manage_py_suggests_delivers_to_the_projects_sink(tmp_path, start):
    project = Project(tmp_path, start)
    project.append("mysite/settings.py", SINK_SETTINGS)
    project.database.outbox("migrate", "up")
    for queue in ["Orders.v1", "reports"]:
        project.database.outbox("enqueue", "--queue", queue, "--type", "OrderPaid")
    project.database.query("UPDATE outbox_tasks SET created_at = created_at - 86400000")
    output = project.manage("outbox", "--database", "other", "why", "Orders.v1", "--format=json")
    assert "CLIENT_CONFIG" not in output
    [reason] = json.loads(output.splitlines()[0])
    _, script, *arguments = shlex.split(reason["command"])
    assert [script, *arguments] == ["manage.py", "outbox", "--database=other", "run"]
    project.manage(*arguments, "--once")
    assert "OrderPaid" in (project.directory / "events.jsonl").read_text()
    environment = project.manage("outbox", "work", "reports", "--once", "--", "env")
    assert "OrderPaid" in environment
    assert "My-Log" not in environment

    project.append(
        "mysite/settings.py", 'OUTBOX["CONFIG"]["sinks"]["a"] = {"type": "http", "url_file": "gone"}'
    )
    assert "using only `store`" in project.manage("outbox", "status")
    assert "cannot be read" in project.manage("outbox", "run", "--once", code=78)


def test_manage_py_keeps_the_workers_servers_and_queues_out_of_another_relay(tmp_path, start):
    project = Project(tmp_path, start)
    project.append("mysite/settings.py", SINK_SETTINGS)
    project.append("mysite/settings.py", 'OUTBOX["CONFIG"]["console"] = {"listen": "127.0.0.1:1234"}')
    shown = project.manage("outbox", "config", "show")
    assert "127.0.0.1:1234" not in shown
    assert "127.0.0.1:9466" not in shown

    project.database.outbox("migrate", "up")
    project.database.outbox("enqueue", "--queue", "reports", "--type", "OrderPaid")
    own = 'queues.reports.sink = "My-Log"\nsinks.My-Log.type = "stdout"'
    (project.directory / "outbox.toml").write_text(own)
    assert "OrderPaid" in project.manage("outbox", "run", "--once")
