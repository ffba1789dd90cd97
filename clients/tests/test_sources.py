"""Both clients enqueue into a source on SQLite, MySQL or PostgreSQL, from which a relay delivers."""

import json
import random
import subprocess
import uuid
from contextlib import closing
from copy import copy
from datetime import UTC, datetime, timedelta

import pytest

from outbox_client import Outbox, enqueue, enqueue_job
from processes import TIMEOUT
from sources import SqliteSource
from test_python_drivers import MYSQL_DRIVERS, PORTABLE_DRIVERS, POSTGRES_DRIVERS

COPIED_ROWS = """SELECT id, queue, aggregate_type, aggregate_id, event_type, content_type, destination,
    priority, max_retries, payload FROM outbox_tasks ORDER BY seq"""
POSTGRES_PAYLOAD = "coalesce(convert_to(payload::text, 'UTF8'), payload_bytes)"

# Each client encodes the values of these JSON texts in the same way.
JSON_PAYLOADS = [
    '{"é":"ß📦","quotes":"\'\\"`","placeholders":"%s %(a)s ? :p0 $1 {target}","lines":"\\r\\n\\u001a;\\n"}',
    '["\\u0000\\ud800","\\\\","\\\\\'",0.1,0.30000000000000004,9007199254740991]',
    '""',
    "false",
    "[" * 200 + "]" * 200,
    '"' + "é" * 1_500_000 + '"',
]
BINARY_PAYLOADS = [b"", b" ", b"{}", b' {"a": 1.0} ', bytes(range(256)), random.Random(1).randbytes(3 << 20)]

# Enqueues the payloads in the files NUMBER.json and NUMBER.bin, once for a rollback and once for a commit.
NODE_WRITER = """
import { readFileSync } from "node:fs";
import { enqueueJob } from "outbox-client";
import { connect } from "./tests/database.js";

const [url, setup, ...files] = process.argv.slice(1);
const { conn, query, close } = await connect(url);
if (setup) await query(setup);
for (const finish of ["ROLLBACK", "COMMIT"]) {
  await query("BEGIN");
  for (const file of files) {
    const bytes = readFileSync(file);
    await enqueueJob(conn, "mail", "é📦", file.endsWith(".json") ? JSON.parse(bytes) : bytes);
  }
  await query(finish);
}
await close();
"""


def write(conn, name, accepts_duplicates):
    """typescript/tests/source-writer.js has the same calls."""
    options = {"event_type": "Paid", "destination": "payments", "headers": {"tenant": "é"}}
    assert (event_id := enqueue(conn, "Order", name, {"text": "é"}, idempotency_key=name, **options))
    repeated_id = enqueue(conn, "Order", name, "repeated", idempotency_key=name)
    assert repeated_id == (event_id if accepts_duplicates else None)
    enqueue(conn, "Order", name, b"{}")
    enqueue(conn, "Order", name, b"\0\xff", content_type="image/png")
    enqueue(conn, "Order", name)
    enqueue_job(conn, "mail", "send", "single", priority=3, max_retries=2)
    Outbox().job(queue="mail", type="send")(lambda _: None).enqueue_many(conn, ["first", "second"])
    enqueue_job(conn, "mail", "send", "unique", unique_key="shared")
    enqueue_job(conn, "mail", "send", "delayed", delay=timedelta(days=1))
    enqueue_job(conn, "mail", "send", "scheduled", run_at=datetime.now(UTC) + timedelta(days=1))


def drivers_of(source):
    return MYSQL_DRIVERS if source.is_mysql else POSTGRES_DRIVERS if source.is_postgres else PORTABLE_DRIVERS


def as_producer(source, *grants):
    """Returns a PostgreSQL source as a role sees it that has only these privileges."""
    role, producer = f"producer_{uuid.uuid4().hex}", copy(source)
    source.query(f"CREATE ROLE {role} LOGIN;" + "".join(f"GRANT {grant} TO {role};" for grant in grants))
    producer.url = source.url.replace("postgres@", f"{role}@")
    return producer


@pytest.fixture
def write_with_each_driver(language, node_app):
    """A function that rolls the writes back, commits them, and returns the names of the drivers."""

    def python(source):
        drivers = drivers_of(source)
        for open_ in drivers:
            with open_(source, autocommit=False) as (conn, transaction):
                for finish in [transaction.rollback, transaction.commit]:
                    write(conn, open_.__name__, source.is_mysql or source.is_postgres)
                    finish()
        return [open_.__name__ for open_ in drivers]

    def typescript(source):
        command = ["node", node_app / "tests/source-writer.js", source.url]
        return subprocess.check_output(command, text=True, timeout=TIMEOUT).splitlines()

    return python if language == "python" else typescript


def with_bytes(rows):
    """A MySQL source has every payload as bytes."""
    return [(*row[:-1], row[-1].encode() if isinstance(row[-1], str) else row[-1]) for row in rows]


def rows_of(source, select):
    if source.is_postgres:
        select = select.replace("SELECT id,", "SELECT id::text,").replace("payload", POSTGRES_PAYLOAD)
    return with_bytes(source.query(select))


def test_committed_events_and_jobs_arrive_unchanged(sqlite, source, write_with_each_driver):
    grants = ["INSERT ON outbox_tasks", "SELECT (id_offset) ON outbox_reader"]
    source.attach(sqlite)
    drivers = write_with_each_driver(as_producer(source, *grants) if source.is_postgres else source)
    written = [row for row in rows_of(source, COPIED_ROWS) if row[-1] != b'"repeated"']
    assert len(written) == 10 * len(drivers) > 0

    sqlite.run("run", "--once")
    assert with_bytes(sqlite.query(COPIED_ROWS)) == written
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
    waiting = rows_of(source, "SELECT payload FROM outbox_tasks ORDER BY seq")
    assert waiting == [(b'"delayed"',), (b'"scheduled"',)] * len(drivers)
    delays = sqlite.query("SELECT available_at - created_at FROM outbox_tasks WHERE status = 'PENDING'")
    assert [round(delay / 3_600_000) for (delay,) in delays] == [24] * len(waiting)


def test_a_key_without_the_grant_on_the_offset_gives_that_grant(
    postgres_source, write_with_each_driver, capfd
):
    with pytest.raises((RuntimeError, subprocess.CalledProcessError)) as error:
        write_with_each_driver(as_producer(postgres_source, "INSERT ON outbox_tasks"))
    assert 'run GRANT SELECT (id_offset) ON "outbox_reader"' in f"{error.value}{capfd.readouterr().err}"


@pytest.mark.parametrize(
    ("source", "setup"),
    [
        ("sqlite", ""),
        ("postgres", ""),
        ("mysql", ""),
        ("mysql", "SET NAMES latin1, sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES{mariadb}'"),
    ],
    indirect=["source"],
)
def test_every_payload_arrives_byte_for_byte(sqlite, source, setup, language, node_app, tmp_path):
    setup = setup.format(mariadb=",EMPTY_STRING_IS_NULL" * (source.is_mysql and source.server.is_mariadb))
    payloads = {f"{number}.json": text.encode() for number, text in enumerate(JSON_PAYLOADS)}
    payloads |= {f"{number}.bin": data for number, data in enumerate(BINARY_PAYLOADS)}
    if language == "typescript":
        for name, data in payloads.items():
            (tmp_path / name).write_bytes(data)
        files = [tmp_path / name for name in payloads]
        command = ["node", "--input-type=module", "-e", NODE_WRITER, source.url, setup, *files]
        subprocess.run(command, cwd=node_app, check=True, timeout=TIMEOUT)
    else:
        with closing(source.connect()) as conn:
            if setup:
                conn.query(setup)
            for finish in [conn.rollback, conn.commit]:
                for name, data in payloads.items():
                    enqueue_job(conn, "mail", "é📦", json.loads(data) if name.endswith(".json") else data)
                finish()

    source.attach(sqlite)
    sqlite.run("work", "mail", "--once", "--", "sh", "-c", 'cat >"$JOB_ID.received"')
    # The command cannot tell an empty payload from a missing one.
    jobs = sqlite.query("SELECT id, event_type FROM outbox_tasks WHERE payload IS NOT NULL ORDER BY seq")
    assert [job_type for _, job_type in jobs] == ["é📦"] * len(payloads)
    received = [(tmp_path / f"{job_id}.received").read_bytes() for job_id, _ in jobs]
    assert [name for name, data in zip(payloads, received, strict=True) if data != payloads[name]] == []


def test_a_handler_gets_bytes_as_bytes_and_json_as_values(sqlite, source, serve):
    payloads = ['{"big":9007199254740993}', *JSON_PAYLOADS[:4], *BINARY_PAYLOADS[:5], None]
    with closing(source.attach(sqlite).connect()) as conn:
        for payload in payloads:
            enqueue_job(conn, "mail", "copy", json.loads(payload) if isinstance(payload, str) else payload)
        conn.commit()
    # The handler enqueues what it has received into the store.
    serve(sqlite).wait_until(lambda: len(sqlite.payloads("copies")) == len(payloads))
    assert sqlite.payloads("copies") == payloads


def test_only_a_job_from_a_tenants_file_has_a_tenant(sqlite, serve, tmp_path):
    source = SqliteSource(tmp_path).attach(sqlite, f"sqlite://{tmp_path}/s*.db")
    with closing(source.connect()) as conn, conn:
        enqueue_job(conn, "mail", "show_tenant", "copied")
    sqlite.add_job("show_tenant", '"direct"')
    worker = serve(sqlite)
    worker.wait_until(lambda: worker.output.count("tenant of") == 2)
    assert 'tenant of copied: "shop"\n' in worker.output
    assert "tenant of direct: null\n" in worker.output
