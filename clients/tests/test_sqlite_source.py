"""Both clients enqueue into a SQLite source, from which a relay delivers."""

import json
import sqlite3
import subprocess
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from outbox_client import Outbox, enqueue, enqueue_job
from processes import TIMEOUT
from test_python_drivers import PORTABLE_DRIVERS

COPIED_ROWS = """SELECT id, queue, aggregate_type, aggregate_id, event_type, payload, content_type,
    destination, priority, max_retries FROM outbox_tasks ORDER BY seq"""


class Source:
    """An application's file, which the commands of `store` read as their source."""

    is_postgres = False

    def __init__(self, store, pattern="shop.db"):
        self.path = store.directory / "shop.db"
        self.url = f"sqlite://{self.path}"
        self.path.touch()
        with open(store.directory / "outbox.toml", "a") as config:
            config.write(f"""
                source.url = 'sqlite://{store.directory / pattern}'
                queues.default.sink = "out"
                sinks.out = {{ type = "file", path = "events.jsonl" }}
            """)
        store.run("migrate", "up")

    def connect(self):
        return sqlite3.connect(self.path)

    def query(self, sql):
        with closing(self.connect()) as conn:
            return conn.execute(sql).fetchall()


def write(conn, name):
    """typescript/tests/source-writer.js has the same calls."""
    options = {"event_type": "Paid", "destination": "payments", "headers": {"tenant": "é"}}
    assert enqueue(conn, "Order", name, {"text": "é"}, idempotency_key=name, **options)
    assert enqueue(conn, "Order", name, "repeated", idempotency_key=name) is None
    enqueue(conn, "Order", name, b"{}")
    enqueue(conn, "Order", name, b"\0\xff", content_type="image/png")
    enqueue(conn, "Order", name)
    enqueue_job(conn, "mail", "send", "single", priority=3, max_retries=2)
    Outbox().job(queue="mail", type="send")(lambda _: None).enqueue_many(conn, ["first", "second"])
    enqueue_job(conn, "mail", "send", "unique", unique_key="shared")
    enqueue_job(conn, "mail", "send", "delayed", delay=timedelta(days=1))
    enqueue_job(conn, "mail", "send", "scheduled", run_at=datetime.now(UTC) + timedelta(days=1))


@pytest.fixture
def write_with_each_driver(language, node_app):
    """A function that rolls the writes back, commits them, and returns the names of the drivers."""

    def python(source):
        for open_ in PORTABLE_DRIVERS:
            with open_(source, autocommit=False) as (conn, transaction):
                for finish in [transaction.rollback, transaction.commit]:
                    write(conn, open_.__name__)
                    finish()
        return [open_.__name__ for open_ in PORTABLE_DRIVERS]

    def typescript(source):
        command = ["node", node_app / "tests/source-writer.js", source.path]
        return subprocess.check_output(command, text=True, timeout=TIMEOUT).splitlines()

    return python if language == "python" else typescript


def test_committed_events_and_jobs_arrive_unchanged(sqlite, write_with_each_driver):
    source = Source(sqlite)
    drivers = write_with_each_driver(source)
    written = source.query(COPIED_ROWS)
    assert len(written) == 10 * len(drivers) > 0

    sqlite.run("run", "--once")
    assert sqlite.query(COPIED_ROWS) == written
    lines = [json.loads(line) for line in (sqlite.directory / "events.jsonl").read_text("utf-8").splitlines()]
    for name in drivers:
        events = [line for line in lines if line["aggregate_id"] == name]
        assert [(each.get("payload"), each.get("payload_base64")) for each in events] == [
            ({"text": "é"}, None),
            (None, "e30="),
            (None, "AP8="),
            (None, None),
        ]
        assert events[0]["headers"]["tenant"] == "é"

    sqlite.run("work", "mail", "--once", "--", "sh", "-c", 'echo "$(cat)" >>runs')
    runs = [json.loads(line) for line in (sqlite.directory / "runs").read_text().splitlines()]
    assert sorted(runs) == sorted(["single", "first", "second"] * len(drivers) + ["unique"])
    waiting = source.query("SELECT payload FROM outbox_tasks ORDER BY seq")
    assert waiting == [('"delayed"',), ('"scheduled"',)] * len(drivers)


def test_only_a_job_from_a_tenants_file_has_a_tenant(sqlite, serve):
    with closing(Source(sqlite, pattern="s*.db").connect()) as conn, conn:
        enqueue_job(conn, "mail", "show_tenant", "copied")
    sqlite.add_job("show_tenant", '"direct"')
    worker = serve(sqlite)
    worker.wait_until(lambda: worker.output.count("tenant of") == 2)
    assert 'tenant of copied: "shop"\n' in worker.output
    assert "tenant of direct: null\n" in worker.output
