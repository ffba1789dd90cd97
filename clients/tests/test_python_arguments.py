"""What the Python client stores and rejects."""

import asyncio
import enum
import json
import math
import sqlite3
import uuid
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from outbox_client import Snooze, Worker, enqueue, enqueue_job, once, once_async
from servers import ROOT

VECTORS = json.loads((ROOT / "tests/vectors/enqueue.json").read_text())


@pytest.fixture
def conn(outbox):
    with closing(outbox.connect()) as connection:
        yield connection


def test_idempotent_ids_match_the_shared_vectors(outbox, conn):
    for case in VECTORS["idempotent_ids"]:
        outbox.query("INSERT INTO outbox_identity VALUES (?)", case["offset"])
        options = {"idempotency_key": case["key"], "schema": outbox.schema}
        assert enqueue(conn, "Order", "101", queue=case["queue"], **options) == case["id"]
        assert enqueue_job(conn, case["queue"], "welcome", **options) is None
        conn.commit()
        assert outbox.row(case["id"], "queue") == (case["queue"],)


def test_other_sqlite_databases_of_a_connection_do_not_change_the_offset(sqlite):
    with closing(sqlite.connect()) as own, closing(sqlite3.connect(":memory:")) as other:
        other.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT)")
        other.execute("ATTACH ? AS messaging", [str(sqlite.path)])
        event_id = enqueue(other, "Order", "101", idempotency_key="a", schema="messaging")
        other.rollback()
        own.execute("CREATE TEMP TABLE scratch (id INTEGER PRIMARY KEY AUTOINCREMENT)")
        assert enqueue(own, "Order", "101", idempotency_key="a") == event_id


def test_limits_match_the_shared_vectors(outbox, conn):
    special = {
        "header_name": lambda value: {"headers": {value: "value"}},
        "header_value": lambda value: {"headers": {"name": value}},
        "header_count": lambda value: {"headers": {f"h{number}": "" for number in range(value)}},
        "payload_bytes": lambda value: {"payload": value.encode()},
        "payload_string": lambda value: {"payload": value},
        "delay_seconds": lambda value: {"delay": value},
    }
    for case in VECTORS["limits"]:
        field, value, rejected = case["field"], case["value"] * case.get("repeat", 1), None
        arguments = {"aggregate_type": "Order", "aggregate_id": "101", "schema": outbox.schema}
        try:
            enqueue(conn, **arguments | (special[field](value) if field in special else {field: value}))
        except ValueError as error:
            rejected = str(error).split(":")[0]
        assert rejected == case.get("error"), case


def test_every_option_is_stored(outbox, conn):
    queues = enum.Enum("Queues", {"MAIL": "mail"}, type=str)
    columns = {"event_type": "Paid", "queue": queues.MAIL, "destination": "d", "content_type": "c/t"}
    columns |= {"priority": -3, "max_retries": 0}
    options = {"headers": {"a": "é"}, "delay": timedelta(minutes=1), "schema": outbox.schema}
    event_id = enqueue(conn, "Order", "101", [1], **columns, **options)
    jobs = [enqueue_job(conn, "mail", "welcome", schema=outbox.schema) for _ in range(2)]
    conn.commit()
    assert uuid.UUID(event_id).version == 7
    assert outbox.row(event_id, ", ".join(columns)) == tuple(columns.values())
    stored = outbox.row(
        event_id, "aggregate_type, aggregate_id, CAST(headers AS text), CAST(payload AS text)"
    )
    assert stored == ("Order", "101", '{"a":"é"}', "[1]")
    (wait,) = outbox.row(event_id, "available_at - created_at")
    assert 59 < (wait.total_seconds() if outbox.is_postgres else wait / 1000) < 600
    first, second = (outbox.row(job, "aggregate_id, aggregate_type, available_at") for job in jobs)
    assert first[0] != second[0]
    assert first[1:] == ("outbox-job", None)


def test_a_past_time_is_ready_and_ids_become_text(outbox, conn):
    now = datetime.now(UTC)
    for aggregate_id, options in [
        (101, {"delay": timedelta(seconds=-1)}),
        (uuid.UUID(int=1), {"run_at": now - timedelta(seconds=1)}),
        ("a", {"run_at": now.replace(year=1, month=2, day=1)}),
    ]:
        event_id = enqueue(conn, "Order", aggregate_id, schema=outbox.schema, **options)
        conn.commit()
        assert outbox.row(event_id, "aggregate_id, available_at") == (str(aggregate_id), None)
    with pytest.raises(TypeError, match=r"^aggregate_id: "):
        enqueue(conn, "Order", True)
    with pytest.raises(ValueError, match=r"^run_at: cannot be combined with delay"):
        enqueue(conn, "Order", 1, run_at=now, delay=1)


def test_invalid_arguments_leave_the_transaction_usable(outbox, conn):
    for name, values in {
        "payload": [math.nan, [math.inf], {1, 2}],
        "delay": [math.nan, "1"],
        "run_at": [datetime(2027, 1, 1), 1, datetime.max.replace(tzinfo=UTC)],
        "priority": [32768, 0.5, True],
        "max_retries": [-1],
        "headers": [[("a", "b")]],
        "schema": [""],
        "idempotency_key": ["\ud800", 42],
    }.items():
        for value in values:
            with pytest.raises((TypeError, ValueError), match=f"^{name}: "):
                enqueue_job(conn, "mail", "welcome", **{name: value})
    with pytest.raises(TypeError, match="idempotencyKey"):
        enqueue_job(conn, "mail", "welcome", idempotencyKey="a")
    for event_id in ["", "a\0", "x" * 1025, b"a"]:
        with pytest.raises((TypeError, ValueError), match=r"^event_id: "):
            once(conn, "billing", event_id)
    assert enqueue_job(conn, "mail", "welcome", schema=outbox.schema)


def test_once_stores_strings_unchanged_and_uuids_as_the_relay_formats_them(outbox, conn):
    outbox.query('ALTER TABLE processed_events RENAME TO "a ""b"" {target}"')
    event_id = uuid.UUID("0198F0C2-7E1A-7C3E-9D4E-2F1B6A5C8D90")
    ids = [event_id, str(event_id), str(event_id).upper()]
    assert [once(conn, "billing", id_, table='a "b" {target}', schema=outbox.schema) for id_ in ids] == [
        True,
        False,
        True,
    ]


def test_once_distinguishes_the_events_of_different_stores(outbox, conn):
    stores = [None, "a", "b", "a"]
    assert [once(conn, "billing", "1", store=store, schema=outbox.schema) for store in stores] == [
        True
    ] * 3 + [False]
    assert not once(conn, "billing", "b:1", schema=outbox.schema), "webhook-id has this form"


def test_each_consumer_applies_an_event_once(outbox, conn):
    consumers = ["billing", "Search_v2.eu-1", "x" * 63]
    assert [once(conn, name, "1", schema=outbox.schema) for name in consumers * 2] == [True] * 3 + [False] * 3
    assert once(conn, "billing", "1", store="eu", schema=outbox.schema)
    conn.commit()
    stored = {key for (key,) in outbox.query("SELECT event_id FROM processed_events")}
    assert stored == {"billing/eu:1", *(f"{name}/1" for name in consumers)}


def test_an_id_that_was_recorded_without_a_name_counts_for_every_consumer(outbox, conn):
    # Release 0.1.4 wrote these keys.
    outbox.query("INSERT INTO processed_events (event_id) VALUES ('1'), ('eu:2')")
    events = [("1", None), ("2", "eu"), ("1", "eu"), ("2", None)]
    for name in ["billing", "search"]:
        is_new = [once(conn, name, id_, store=store, schema=outbox.schema) for id_, store in events]
        assert is_new == [False, False, True, True]


def test_once_rejects_a_missing_or_invalid_name_and_a_long_key(outbox, conn):
    for arguments, options in [(["1"], {}), (["1"], {"store": "eu"}), ([], {"event_id": "1"})]:
        with pytest.raises(TypeError, match=r'as in once\(conn, "billing", event_id\)'):
            once(conn, *arguments, **options)
        with pytest.raises(TypeError, match=r'as in once_async\(conn, "billing", event_id\)'):
            asyncio.run(once_async(conn, *arguments, **options))
    for name in ["", "a/b", "a b", "é", "a\n", "x" * 64, None, uuid.uuid4()]:
        with pytest.raises((TypeError, ValueError), match=r"^consumer: "):
            once(conn, name, "1")
    with pytest.raises(ValueError, match=r"^event_id: 1025 bytes including the consumer"):
        once(conn, "billing", "é" * 507, store="eu")
    assert once(conn=conn, consumer="billing", event_id="é" * 508, schema=outbox.schema)


def test_worker_settings_are_checked_without_revealing_secrets():
    url = "http://127.0.0.1:9466"
    for create, message in [
        (lambda: Worker("http://user:s3cret@127.0.0.1", "mail"), "url: "),
        (lambda: Worker("127.0.0.1:9466", "mail"), "url: "),
        (lambda: Worker(url, "mail", token="s3cret\nmore"), "token: "),
        (lambda: Worker(url, "mail", concurrency=0), "concurrency: "),
        (lambda: Worker(url, "mail").run(), "no handlers"),
        (lambda: Snooze(-1), "seconds: "),
    ]:
        with pytest.raises((RuntimeError, ValueError), match=message) as raised:
            create()
        assert "s3cret" not in str(raised.value)
