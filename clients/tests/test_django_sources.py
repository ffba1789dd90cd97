"""The Django app on MySQL, and on PostgreSQL databases and SQLite files that are sources."""

import json
import uuid
from urllib.parse import urlsplit

import pytest

from django_project import Project
from servers import TOKEN
from sources import MySqlSource, PostgresSource, SqliteSource

PASSWORD = "p@ss/w:o?r#d%20 &,+="
STORE = 'OUTBOX = {"CONFIG": {"store": {"url": "sqlite://outbox.db"}}}\n'
PYMYSQL = "import pymysql\npymysql.install_as_MySQLdb()\n"
TASKS = 'TASKS = {"default": {"BACKEND": "outbox_client.django.backend.OutboxBackend"}}\n'

PLACE_ORDERS = """
from django.db import transaction
from shop.orders import place_order

for name in ["undone", "kept"]:
    with transaction.atomic():
        place_order(f"{name}@example.org")
        transaction.set_rollback(name == "undone")
"""

ROUTER = """
from contextvars import ContextVar

current = ContextVar("current", default=None)

class Router:
    def db_for_write(self, model, **hints):
        return current.get()
    db_for_read = db_for_write

    def allow_migrate(self, db, app_label, **hints):
        return db != "default"
"""

TENANT_JOBS = """
from contextlib import contextmanager
from mysite.routers import current
from outbox_client.django import tenant_alias

@outbox.use
@contextmanager
def select_tenant(job):
    with current.set(tenant_alias(job.tenant)):
        yield
"""

TENANT_TASKS = """
from django.tasks import task
from .models import Order

@task
def add_order(email):
    Order.objects.create(email=email)
"""

TENANT_WRITES = """
import pytest
from django.db import transaction
from mysite.routers import current
from outbox_client import SourceError
from shop.orders import place_order
from shop.tasks import add_order

for alias in ["acme", "globex"]:
    for name in ["undone", alias]:
        with current.set(alias), transaction.atomic(using=alias):
            place_order(name)
            result = add_order.enqueue(f"task of {name}")
            with pytest.raises(SourceError, match=f"'{alias}' is a source"):
                result.refresh()
            transaction.set_rollback(name == "undone", using=alias)
"""

TENANT_TESTS = """
import pytest
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.test import TestCase, TransactionTestCase
from mysite.routers import current
from outbox_client import enqueue, testing
from outbox_client.django import outbox
from .models import Order
from .tasks import add_order

class Tests:
    databases = {"default", "acme", "globex"}

    def test_a_task_runs_in_its_tenant(self):
        conn = connections["globex"]
        self.addCleanup(testing.reset, conn)
        for options, alias in [({}, "globex"), ({"tenant": %r}, "acme")]:
            with current.set("globex"):
                add_order.enqueue(alias)
            testing.drain(outbox, conn, **options)
            assert Order.objects.using(alias).get().email == alias
        with current.set("globex"):
            add_order.enqueue("nowhere")
        with pytest.raises(LookupError, match="alias of the tenant 'gone'"):
            testing.drain(outbox, conn, tenant="gone")
        with pytest.raises(ImproperlyConfigured, match="source.url does not match it"):
            add_order.enqueue("without a tenant")

class InTestCase(Tests, TestCase):
    pass

class Committing(Tests, TransactionTestCase):
    pass
"""

# It selects a schema as django-tenants does.
SCHEMA_JOBS = """
from contextlib import contextmanager
from django.db import connection

@contextmanager
def in_schema(name):
    connection.cursor().execute(f"SET search_path = {name}, public")
    try:
        yield
    finally:
        connection.cursor().execute("SET search_path = public")

outbox.use(lambda job: in_schema(job.tenant))
"""

SCHEMA_WRITES = """
import pytest
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import connection
from outbox_client import enqueue, testing
from outbox_client.django import outbox
from shop.jobs import in_schema
from shop.orders import place_order
from shop.tasks import add_order

for name in ["tenant_a", "tenant_b"]:
    connection.cursor().execute(f"CREATE SCHEMA {name}; CREATE TABLE {name}.django_migrations "
        "(LIKE public.django_migrations INCLUDING ALL)")
    with in_schema(name):
        call_command("migrate")
        place_order("drained")
        assert [job.state for job in testing.drain(outbox, connection)] == ["completed"]
    with in_schema(name):
        place_order(name)
        add_order.enqueue(f"task of {name}")
        assert len(testing.enqueued(connection)) == 2
with pytest.raises(ImproperlyConfigured, match="source.schema does not match the schema 'public'"):
    enqueue(connection, "Order", 1)
enqueue(connection, "Order", 1, schema="tenant_a", delay=3600)
"""

REFUSED_ENQUEUES = """
import pytest
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from outbox_client import enqueue, enqueue_job
from shop.jobs import Receipt, send_receipt

conn = connections[%r]
for each in [
    lambda: enqueue(conn, "Order", 1),
    lambda: enqueue_job(conn, "mail", "welcome", idempotency_key="a"),
    lambda: send_receipt.enqueue(conn, Receipt(1)),
    lambda: send_receipt.enqueue_many(conn, [Receipt(1)]),
]:
    with pytest.raises(ImproperlyConfigured, match=%r):
        each()
"""

PRINT_URLS = """
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from outbox_client.django._database import engine_database

for alias in list(connections)[1:]:
    try:
        print(engine_database(alias)[0])
    except ImproperlyConfigured as error:
        print(error)
"""

ONCE_TESTS = """
from datetime import timedelta
from django.core import serializers
from django.db import connection, transaction
from django.test import TransactionTestCase
from django.utils import timezone
from outbox_client import once
from outbox_client.django.processed_events.models import ProcessedEvent

class Tests(TransactionTestCase):
    def test_ids_are_exact_and_expire(self):
        for use_tz in [True, False]:
            with self.settings(USE_TZ=use_tz, TIME_ZONE="Asia/Tokyo"), transaction.atomic():
                assert [once(connection, "a", each) for each in ["é", "É", "é ", "é"]] == [True] * 3 + [False]
                connection.cursor().execute("INSERT INTO processed_events (event_id) VALUES ('a/sql')")
                dump = serializers.serialize("json", ProcessedEvent.objects.all())
                ProcessedEvent.objects.all().delete()
                for row in serializers.deserialize("json", dump):
                    row.save()
                assert not once(connection, "a", "É")
                for minutes, count in [(-10, 0), (10, 4)]:
                    limit = timezone.now() + timedelta(minutes=minutes)
                    assert ProcessedEvent.objects.filter(processed_at__lt=limit).delete()[0] == count
"""


def alias_of(source, **settings):
    if source.is_postgres:
        address = {"HOST": "127.0.0.1", "PORT": urlsplit(source.url).port, "USER": "postgres"}
        return {"ENGINE": "django.db.backends.postgresql", "NAME": source.name, **address, **settings}
    if not source.is_mysql:
        options = {"transaction_mode": "IMMEDIATE"}
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": str(source.path), "OPTIONS": options}
    address = {"HOST": "127.0.0.1", "PORT": source.server.port, "USER": "root"}
    return {"ENGINE": "django.db.backends.mysql", "NAME": source.name, **address, **settings}


@pytest.fixture
def create_project(tmp_path, start):
    def create(settings="", **databases):
        project = Project(tmp_path, start)
        project.append("mysite/settings.py", f"DATABASES = {databases!r}\n{settings}")
        return project

    return create


@pytest.fixture
def database(mysql):
    return MySqlSource(mysql, migrated=False)


@pytest.mark.parametrize("driver", ["mysqlclient", "pymysql", "sqlite", "psycopg"])
def test_with_a_store_as_the_only_setting_a_committed_job_runs(request, driver, create_project, tmp_path):
    if driver == "sqlite":
        source = SqliteSource(tmp_path, migrated=False)
        alias = alias_of(source)
    elif driver == "psycopg":
        source = PostgresSource(request.getfixturevalue("postgres"), migrated=False)
        source.query("CREATE SCHEMA shop")
        alias = alias_of(source, OPTIONS={"options": "-c search_path=shop,public"})
        source.url += "?options=-csearch_path%3Dshop"
    else:
        source = request.getfixturevalue("database")
        source.query(f"CREATE USER {driver}@localhost IDENTIFIED BY '{PASSWORD}'")
        source.query(f"GRANT ALL ON *.* TO {driver}@localhost")
        alias = alias_of(source, HOST=source.server.socket, USER=driver, PASSWORD=PASSWORD)
    project = create_project(STORE + PYMYSQL * (driver == "pymysql"), default=alias)
    assert "manage.py migrate" in project.manage("outbox_worker", "--once", code=1)
    project.manage("migrate")
    project.shell(PLACE_ORDERS)
    assert source.count() == 1

    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    output = project.manage("outbox_worker", "--once", cwd=elsewhere)
    assert output.count("Subject: Receipt") == 1
    assert "kept@example.org" in output
    assert "p%40ss" not in output
    assert source.count() == 0
    assert list(elsewhere.iterdir()) == []
    assert (project.directory / "outbox.db").exists()
    assert "send_receipt" in project.manage("outbox", "list", "--status", "published", cwd=elsewhere)

    # The other tests build their databases with migrations.
    project.append("mysite/settings.py", 'DATABASES["default"]["TEST"] = {"MIGRATE": False}\n')
    assert "Ran 3 tests" in project.manage("test")


def test_migrate_creates_the_tables_that_an_earlier_package_has_skipped(database, create_project):
    project = create_project(default=alias_of(database))
    project.manage("migrate", "shop")
    for name in ["0001_initial", "0002_upgrade", "0002_postgres_77_sqlite_26"]:
        database.query("INSERT INTO django_migrations VALUES (NULL, 'outbox_client', ?, NOW())", name)
    project.manage("migrate")
    assert database.count() == 0

    project.shell(REFUSED_ENQUEUES % ("default", 'MySQL needs a store; add OUTBOX = {"CONFIG": {"store"'))
    assert database.count() == 0
    for command in [["outbox_worker"], ["outbox", "status"]]:
        assert "store.url is not set; add OUTBOX" in project.manage(*command, code=1)


@pytest.mark.parametrize("engine", ["mysql", "postgres", "sqlite"])
def test_one_worker_runs_each_tenants_jobs_and_tasks_in_its_database(
    request, engine, create_project, tmp_path
):
    prefix = f"test_{uuid.uuid4().hex[:8]}_"
    names = {"default": f"test_central_{prefix}", "acme": f"{prefix}a", "globex": f"{prefix}g"}
    create = {"mysql": MySqlSource, "postgres": PostgresSource, "sqlite": SqliteSource}[engine]
    place = tmp_path if engine == "sqlite" else request.getfixturevalue(engine)
    sources = {alias: create(place, name, migrated=False) for alias, name in names.items()}
    pattern = sources["acme"].url.replace(names["acme"], f"{prefix}*").replace(str(tmp_path), "..")
    settings = f"""{STORE}{TASKS}OUTBOX["CONFIG"]["source"] = {{"url": {pattern!r}}}
DATABASE_ROUTERS = ["mysite.routers.Router"]"""
    project = create_project(settings, **{alias: alias_of(source) for alias, source in sources.items()})
    project.append("mysite/routers.py", ROUTER)
    project.append("shop/jobs.py", TENANT_JOBS)
    project.append("shop/tasks.py", TENANT_TASKS)
    project.append("shop/test_tenants.py", TENANT_TESTS % names["acme"])
    for alias in ["acme", "globex"]:
        project.manage("migrate", "--database", alias)
    project.shell(TENANT_WRITES)
    project.manage("outbox_worker", "--once")
    for alias in ["acme", "globex"]:
        orders = sources[alias].query("SELECT email, receipt_sent FROM shop_order ORDER BY email")
        assert orders == [(alias, True), (f"task of {alias}", False)]
        assert sources[alias].count() == 0
    # On MySQL, a parallel run would need mysqldump.
    parallel = ["--parallel=2"] * (engine == "sqlite")
    assert "Ran 2 tests" in project.manage("test", "shop.test_tenants", *parallel)


def test_a_database_that_the_source_does_not_cover_is_refused(mysql, mysql_source, create_project):
    other = MySqlSource(mysql)
    replica = alias_of(MySqlSource(mysql), TEST={"MIRROR": "default"})
    project = create_project(STORE, default=alias_of(mysql_source), other=alias_of(other), replica=replica)
    project.shell(REFUSED_ENQUEUES % ("other", "the only source is 'default'"))
    project.append("mysite/settings.py", f'OUTBOX["CONFIG"]["source"] = {{"url": {mysql_source.url!r}}}\n')
    project.shell(REFUSED_ENQUEUES % ("other", f"source.url does not match it; .* matches {other.name}"))
    assert other.count() == 0

    output = project.manage("outbox_worker", "--once", code=1)
    assert 'the database "other"' in output
    assert "allow_migrate" in output
    assert 'the database "other"' in project.manage("outbox", "work", "mail", "--once", "--", "cat", code=78)
    project.append("mysite/routers.py", ROUTER.replace('"default"', '"other"'))
    project.append("mysite/settings.py", 'DATABASE_ROUTERS = ["mysite.routers.Router"]\n')
    # An alias that cannot be opened does not keep the worker from starting.
    project.append("mysite/settings.py", 'DATABASES["gone"] = DATABASES["default"] | {"NAME": "gone"}')
    project.manage("outbox_worker", "--once")


@pytest.mark.parametrize("engine", ["postgres", "sqlite"])
def test_a_database_that_was_migrated_as_a_store_is_refused_as_a_source(request, engine, tmp_path, start):
    project = Project(tmp_path, start, request.getfixturevalue("postgres") if engine == "postgres" else None)
    project.manage("migrate")
    project.append("mysite/settings.py", STORE)
    for command in ["migrate", "outbox_worker"]:
        assert "was migrated as a store" in project.manage(command, code=1)


def test_each_tenants_schema_has_its_own_tables_beside_the_store_of_the_same_database(
    postgres, tmp_path, start
):
    project = Project(tmp_path, start, postgres)
    project.manage("migrate", "outbox_client")
    project.append(
        "mysite/settings.py", f"{TASKS}OUTBOX = { {'CONFIG': {'store': {'url': project.database.url}}} }\n"
    )
    assert "store.url names the database 'default' itself" in project.manage("outbox_worker", code=1)
    project.append("mysite/settings.py", 'OUTBOX["CONFIG"]["source"] = {"schema": "tenant_*"}\n')
    project.append("shop/jobs.py", SCHEMA_JOBS)
    project.append("shop/tasks.py", TENANT_TASKS)
    project.shell(SCHEMA_WRITES)
    project.manage("outbox_worker", "--once")
    for name in ["tenant_a", "tenant_b"]:
        orders = project.database.query(f"SELECT email, receipt_sent FROM {name}.shop_order ORDER BY id")
        assert orders == [("drained", True), (name, True), (f"task of {name}", False)]
    assert project.database.query("SELECT count(*) FROM tenant_b.outbox_tasks") == [(0,)]

    project.database.query("CREATE SCHEMA tenant_old CREATE TABLE django_migrations ()")
    project.database.outbox("migrate", "up", schema="tenant_old")
    assert "'tenant_old' was migrated as a store" in project.manage("outbox_worker", "--once", code=1)


def test_thousands_of_tenants_are_checked_with_one_alias_of_each_server(mysql_source, create_project):
    pattern = mysql_source.url.replace(mysql_source.name, "tenant_*")
    settings = f"""{STORE}OUTBOX["CONFIG"]["source"] = {{"url": {pattern!r}}}
for number in range(3000):
    for name in [f"tenant_{{number}}", f"other_{{number}}"]:
        DATABASES[name] = DATABASES["default"] | {{"NAME": name}}
DATABASES["tenant_2999"]["HOST"] = {mysql_source.server.socket!r}"""
    project = create_project(settings, default=alias_of(mysql_source))
    code = "import json, outbox_client.django._database as d; print(json.dumps(d.writers()))"
    text = project.manage("shell", "-v0", "-c", code)
    assert list(json.loads(text))[:4] == ["tenant_0", "tenant_2999", "default", "other_0"]
    assert len(text) < 100_000


def test_with_a_shared_relay_the_worker_needs_no_store(database, sqlite, create_project):
    project = create_project(f"OUTBOX = { {'URL': sqlite.api, 'TOKEN': TOKEN} }", default=alias_of(database))
    project.manage("migrate")
    project.shell(PLACE_ORDERS)
    database.attach(sqlite)
    sqlite.start_relay()
    project.start_worker().wait_for("kept@example.org")


@pytest.mark.parametrize("driver", ["mysqlclient", "pymysql"])
def test_the_engine_gets_the_aliases_login_and_at_least_its_tls(driver, mysql_source, create_project):
    port, socket = mysql_source.server.port, mysql_source.server.socket
    url = f"mysql://root@127.0.0.1:{port}/shop"
    cases = [
        ({}, url),
        ({"user": "a b", "password": "@"}, url.replace("root", "a%20b:%40")),
        ({"ssl_mode": "VERIFY_IDENTITY"}, f"{url}?ssl-mode=verify_identity"),
        ({"ssl": {"ca": "/ca"}}, f"{url}?ssl-mode=required&ssl-ca=/ca"),
        ({"ssl": {"check_hostname": True}, "ssl_mode": "REQUIRED"}, f"{url}?ssl-mode=verify_identity"),
        ({"ssl_cert": "/c", "ssl_key": "/k"}, f"{url}?ssl-cert=/c&ssl-key=/k"),
        ({"ssl_verify_cert": True}, f"{url}?ssl-mode=verify_ca"),
        (
            {"ssl_disabled": True} if driver == "pymysql" else {"ssl_mode": "DISABLED"},
            f"{url}?ssl-mode=disabled",
        ),
        ({"read_default_file": "my.cnf"}, url.replace("root", "root:a%23b") + "?ssl-mode=verify_ca"),
        ({"host": "localhost", "unix_socket": socket}, f"localhost/shop?socket={socket}"),
        ({"ssl": {"capath": "/certs"}}, "does not support its TLS option ssl_capath"),
        # The engine refuses this mode.
        ({"ssl_mode": "STRICT", "ssl": True}, f"{url}?ssl-mode=strict"),
        ({"read_default_file": "including.cnf"}, "includes other files"),
    ]
    aliases = {f"a{n}": alias_of(mysql_source, NAME="shop", OPTIONS=case[0]) for n, case in enumerate(cases)}
    project = create_project(STORE + PYMYSQL * (driver == "pymysql"), default={}, **aliases)
    project.append("my.cnf", '[client]\nuser = x\n password = "a#b"\nssl-mode=VERIFY_CA\n[mysqld]\nssl-crl=x')
    project.append("including.cnf", "[client]\n!include my.cnf")
    lines = project.manage("shell", "-v0", "-c", PRINT_URLS).splitlines()
    for line, (_, expected) in zip(lines, cases, strict=True):
        assert line.partition(";")[0].endswith(expected)


@pytest.mark.parametrize("engine", ["mysql", "postgres", "sqlite"])
def test_the_model_is_the_table_of_once(request, engine, tmp_path, start):
    project = Project(tmp_path, start, request.getfixturevalue("postgres") if engine == "postgres" else None)
    if engine == "mysql":
        alias = alias_of(request.getfixturevalue("database"))
        project.append("mysite/settings.py", f'DATABASES["default"] = {alias!r}\n')
    project.append("mysite/settings.py", 'INSTALLED_APPS += ["outbox_client.django.processed_events"]\n')
    project.append("shop/test_once.py", ONCE_TESTS)
    project.manage("makemigrations", "--check")
    assert "Ran 1 test" in project.manage("test", "shop.test_once")
