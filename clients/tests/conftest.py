"""Fixtures. scripts/check-clients runs these tests against the installed packages."""

import json
import os
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from mock_relay import MockRelay
from processes import Process
from servers import TOKEN, Outbox, drop_test_databases, mysql_server, postgres_server
from sources import MySqlSource, PostgresSource, SqliteSource

# It has every character that a driver could mistake for a quote or a placeholder.
SCHEMA = 'My "Out:box" %s ? $1'


def pytest_configure(config):
    for suite in ["workers", "libraries", "guides", "basics"]:
        config.addinivalue_line("markers", f"{suite}: a suite of scripts/check-clients")


def pytest_itemcollected(item):
    """Puts each test into one suite, by the name of its file."""
    name = item.path.stem
    if name.startswith("test_worker_"):
        item.add_marker("workers")
    elif name.endswith(("_example", "_guides", "_installation", "_readme")):
        item.add_marker("guides")
    else:
        item.add_marker("libraries")


@pytest.fixture(scope="session")
def session_postgres():
    with postgres_server() as url:
        yield url


@pytest.fixture(scope="session")
def mysql():
    with mysql_server() as server:
        yield server


@pytest.fixture(autouse=True)
def final_cleanups():
    """Runs its callbacks after the other fixtures of the test have ended their processes."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def postgres(session_postgres, final_cleanups):
    """The server's URL. The test's databases are dropped when it ends."""
    final_cleanups.callback(drop_test_databases, session_postgres)
    return session_postgres


@pytest.fixture(scope="session")
def node_app():
    """The directory in which the npm package is installed, with a copy of typescript/tests."""
    return Path(os.environ["OUTBOX_TEST_NODE_APP"])


@pytest.fixture
def start():
    with ExitStack() as stack:
        yield lambda command, **options: stack.enter_context(closing(Process(command, **options)))


@pytest.fixture
def create_outbox(request, tmp_path, start):
    def create(engine, schema=SCHEMA):
        location = () if engine == "sqlite" else (request.getfixturevalue("postgres"), schema)
        return stack.enter_context(closing(Outbox(tmp_path, start, *location)))

    with ExitStack() as stack:
        yield create


@pytest.fixture(params=["sqlite", "postgres"])
def outbox(request, create_outbox):
    return create_outbox(request.param)


@pytest.fixture
def sqlite(create_outbox):
    """For tests in which the database does not matter."""
    return create_outbox("sqlite")


@pytest.fixture
def mysql_source(mysql):
    return MySqlSource(mysql)


@pytest.fixture
def postgres_source(postgres):
    return PostgresSource(postgres)


@pytest.fixture(params=["sqlite", "mysql", "postgres"])
def source(request, tmp_path):
    if request.param == "sqlite":
        return SqliteSource(tmp_path)
    return request.getfixturevalue(f"{request.param}_source")


@pytest.fixture(params=["sqlite", "mysql_source"])
def store_or_source(request):
    """A connection."""
    with closing(request.getfixturevalue(request.param).connect()) as conn:
        yield conn


@pytest.fixture
def mock():
    with closing(MockRelay()) as relay:
        yield relay


@pytest.fixture(params=["python", "typescript"])
def language(request):
    return request.param


@pytest.fixture
def start_worker(language, node_app, start, tmp_path):
    """Starts worker.py or its equivalent. Without a URL, the worker gets its jobs from `database`."""

    def start_program(url, *, queue="mail", second_queue=None, database=None, environment=None, **options):
        options = ({"token": TOKEN} if url else {"engine": os.environ["OUTBOX_BIN"]}) | options
        settings = {"url": url, "queue": queue, "options": options}
        if second_queue:
            settings["second_queue"] = second_queue
        if database:
            settings["database"] = {"url": database.url, "schema": database.schema}
        if language == "python":
            command = [sys.executable, "-u", Path(__file__).with_name("worker.py")]
        elif language == "typescript":
            command = ["node", node_app / "tests/worker.js"]
        else:
            command = [os.environ[f"OUTBOX_{language.upper()}_WORKER_BIN"]]
        return start([*command, json.dumps(settings)], cwd=tmp_path, env=os.environ | (environment or {}))

    return start_program


@pytest.fixture
def serve(language, start_worker):
    """Starts a worker for an outbox, and a relay if that worker needs one."""

    def start_processes(outbox, **options):
        if language != "rust":
            outbox.start_relay()
        return start_worker(outbox.api, database=outbox, **options)

    return start_processes


@pytest.fixture
def release(tmp_path):
    """Lets the waiting handler of a job return."""
    return lambda job_id: (tmp_path / job_id).touch()
