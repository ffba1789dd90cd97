"""Fixtures. scripts/check-clients runs these tests against the installed packages."""

import json
import os
import re
import shutil
import sys
import tempfile
from contextlib import ExitStack, closing
from itertools import zip_longest
from pathlib import Path

import pytest

from mock_relay import MockRelay
from processes import TIMEOUT, Process
from servers import TOKEN, Outbox, drop_test_databases, postgres_server

# It has every character that a driver could mistake for a quote or a placeholder.
SCHEMA = 'My "Out:box" %s ? $1'

# The tests in these modules mostly wait for leases and timeouts. The longest tests come first.
WAITING_MODULES = [
    "test_worker_leases",
    "test_worker_hangs",
    "test_worker_shutdown",
    "test_typescript",
    "test_worker_protocol",
    "test_worker_engine",
    "test_worker_relay",
]


def pytest_collection_modifyitems(items):
    """Starts the long tests early, and alternates them with tests that use the CPU meanwhile."""
    waiting = [item for module in WAITING_MODULES for item in items if item.path.stem == module]
    others = [item for item in items if item.path.stem not in WAITING_MODULES]
    items[:] = [item for pair in zip_longest(others, waiting) for item in pair if item]


@pytest.fixture(scope="session")
def session_postgres():
    with postgres_server() as url:
        yield url


@pytest.fixture
def postgres(session_postgres):
    """The server's URL. The previous test's databases are dropped now that its processes have ended."""
    drop_test_databases(session_postgres)
    return session_postgres


@pytest.fixture(scope="session")
def node_app():
    """The directory in which the npm package is installed, with a copy of typescript/tests."""
    return Path(os.environ["OUTBOX_TEST_NODE_APP"])


@pytest.fixture(scope="session")
def node_app_with_long_start_timeout(node_app):
    """A copy of the package and the tests. The timeout is a constant that a program cannot change."""
    # Node finds the other packages in the parent directory.
    copy = Path(tempfile.mkdtemp(dir=node_app))
    for directory in ["tests", "node_modules/outbox-client"]:
        shutil.copytree(node_app / directory, copy / directory)
    module = copy / "node_modules/outbox-client/dist/thread/lease.js"
    source, count = re.subn(r"(?<=const START_TIMEOUT_MS = )\w+", str(TIMEOUT * 1000), module.read_text())
    assert count == 1, f"cannot find START_TIMEOUT_MS in {module}"
    module.write_text(source)
    return copy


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
def mock():
    with closing(MockRelay()) as relay:
        yield relay


@pytest.fixture(params=["python", "typescript"])
def language(request):
    return request.param


@pytest.fixture
def start_worker(language, node_app, node_app_with_long_start_timeout, start, tmp_path):
    """Starts worker.py or its equivalent. Without a URL, the worker gets its jobs from `database`.

    The Python and TypeScript workers requeue a job that has not started after 2 seconds. After a stall, that
    would reorder the jobs, or lose one with the mock relay. So the limit is TIMEOUT unless a test passes
    `real_start_timeout`.
    """

    def start_program(
        url, *, queue="mail", database=None, environment=None, real_start_timeout=False, **options
    ):
        options = ({"token": TOKEN} if url else {"engine": os.environ["OUTBOX_BIN"]}) | options
        settings = {"url": url, "queue": queue, "options": options}
        if database:
            settings["database"] = {"url": database.url, "schema": database.schema}
        if language == "python":
            settings["start_timeout"] = None if real_start_timeout else TIMEOUT
            command = [sys.executable, "-u", Path(__file__).with_name("worker.py")]
        elif language == "typescript":
            app = node_app if real_start_timeout else node_app_with_long_start_timeout
            command = ["node", app / "tests/worker.js"]
        else:
            command = [os.environ["OUTBOX_RUST_WORKER_BIN"]]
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
