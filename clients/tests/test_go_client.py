"""Runs the Go tests in clients/go/tests with each driver, and checks the rows that they have written."""

import json
import os
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from outbox_client import enqueue_job, once
from processes import TIMEOUT


def run_go_tests(database, driver, *arguments):
    environment = {"URL": database.url, "SCHEMA": database.schema or "public", "DRIVER": driver}
    program = Path(os.environ["OUTBOX_TEST_GO"], "database-tests")
    subprocess.run([program, *arguments], env=os.environ | environment, check=True, timeout=TIMEOUT)


@pytest.mark.parametrize(
    ("engine", "driver"),
    [
        ("sqlite", "sql"),
        *(("postgres", each) for each in ["sql", "cache_statement", "exec", "simple_protocol"]),
    ],
)
def test_go_writes_the_same_rows_as_python(create_outbox, engine, driver):
    outbox = create_outbox(engine)
    outbox.query("INSERT INTO processed_events (event_id) VALUES ('unnamed')")
    run_go_tests(outbox, driver)

    def row(columns):
        return outbox.row("0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90", columns)

    assert row("queue, aggregate_type, aggregate_id, event_type") == ("orders", "Order", "007 é'", "Paid")
    assert row("destination, content_type, priority, max_retries") == ("topic", "application/x+json", -3, 0)
    assert json.loads(row("CAST(headers AS text)")[0]) == {"tenant": "é"}
    delay = "available_at - created_at"
    (seconds,) = row(f"date_part('epoch', {delay})" if outbox.is_postgres else f"({delay}) / 1000.0")
    assert seconds == pytest.approx(3600, abs=TIMEOUT)
    assert outbox.payloads("orders") == ['{"note":"é📦"}']
    assert outbox.payloads("default") == ['{"a":  1e2}', '"123"', b"\x00\xff", b"", None]
    assert outbox.count("outbox_tasks WHERE queue = 'default' AND available_at IS NULL") == 5
    unique = (
        "SELECT aggregate_type, aggregate_id, available_at IS NULL FROM outbox_tasks WHERE queue = 'mail'"
    )
    assert outbox.query(unique) == [("outbox-unique", "reindex/7", False)] * 2
    assert outbox.count("outbox_tasks WHERE queue = 'keyed' AND aggregate_type = 'outbox-job'") == 1
    with closing(outbox.connect()) as conn:
        assert enqueue_job(conn, "keyed", "a", idempotency_key="é:1", schema=outbox.schema) is None
        assert not once(conn, "billing", "1", schema=outbox.schema)


@pytest.mark.parametrize("source", ["sqlite", "postgres"], indirect=True)
def test_go_enqueues_in_a_source(source, sqlite):
    run_go_tests(source, "sql", "-test.run=TestEnqueue")
    source.attach(sqlite)
    sqlite.run("run", "--once")
    assert len((sqlite.directory / "events.jsonl").read_text().splitlines()) == 5
    assert sqlite.count("outbox_tasks WHERE queue = 'keyed'") == 1
