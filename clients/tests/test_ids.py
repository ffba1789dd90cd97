"""The ids that both clients give to idempotency keys, in new databases and in those of 0.1.4."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from databases import Database
from outbox_client.migrations import migrate
from processes import TIMEOUT
from servers import ROOT
from sources import MySqlSource

RELEASE = "477eae71"
# This client has the same code for ids as that of 0.1.4.
ARCHIVE = Path(__file__).with_name("released") / "python-c840a1a1.zip"

# Each program enqueues an event with a key, and prints its id or "duplicate".
PYTHON_PROGRAM = """
import importlib, os, sys
from urllib.parse import urlsplit
import outbox_client

url, key = sys.argv[1:]
assert outbox_client.__file__.startswith(os.environ.get("PYTHONPATH", ""))
if url.startswith("mysql"):
    parts = urlsplit(url)
    options = {"host": parts.hostname, "port": parts.port, "user": parts.username, "database": parts.path[1:]}
    conn = importlib.import_module("MySQLdb").connect(**options, autocommit=True)
else:
    driver = importlib.import_module("sqlite3" if url.startswith("sqlite") else "psycopg")
    conn = driver.connect(url.removeprefix("sqlite://"))
with conn:
    print(outbox_client.enqueue(conn, "Order", key, idempotency_key=key) or "duplicate")
"""

NODE_PROGRAM = """
import { enqueue } from "outbox-client";
import { connect } from "./tests/database.js";

const [url, key] = process.argv.slice(1);
const { conn, query, close } = await connect(url, { pooled: true });
if (url.startsWith("mysql")) await query("BEGIN");
console.log((await enqueue(conn, "Order", key, null, { idempotencyKey: key })) ?? "duplicate");
if (url.startsWith("mysql")) await query("COMMIT");
await close();
"""

each_database = pytest.mark.parametrize("kind", ["postgres", "sqlite", "sqlite-source"])


@pytest.fixture
def enqueue(language, node_app):
    def run(database, key, *, is_released=False):
        environment = os.environ | ({"PYTHONPATH": str(ARCHIVE)} if is_released else {})
        command = ["node", "--input-type=module", "-e", NODE_PROGRAM]
        if is_released or language == "python":
            command = [sys.executable, "-c", PYTHON_PROGRAM]
        options = {"cwd": node_app, "env": environment, "timeout": TIMEOUT}
        return subprocess.check_output([*command, database.url, key], text=True, **options).strip()

    return run


@pytest.fixture
def create(request, kind, tmp_path):
    """Creates a database that the new clients can use. A source of 0.1.4 is not migrated for that."""
    server = request.getfixturevalue("postgres") if kind == "postgres" else None

    def create_database(*, is_released=False):
        database = Database(tmp_path, server, RELEASE if is_released and kind != "sqlite-source" else None)
        with database.connect() as conn:
            if kind != "sqlite-source":
                migrate(conn)
            elif is_released:
                conn.executescript(
                    (ROOT / f"tests/released/{RELEASE}/sources/sqlite-for-sqlite.sql").read_text()
                )
            else:
                conn.executescript((ROOT / "migrations/sqlite-source/0002_source.sql").read_text())
        return database

    return create_database


def stored_ids(database, key):
    return [
        each
        for (each,) in database.query(
            f"SELECT CAST(id AS text) FROM outbox_tasks WHERE aggregate_id = '{key}'"
        )
    ]


@each_database
def test_two_new_databases_give_a_key_different_ids(create, enqueue):
    ids = set()
    for database in [create(), create()]:
        event_id = enqueue(database, "created:42")
        assert enqueue(database, "created:42") == "duplicate"
        assert stored_ids(database, "created:42") == [event_id]
        ids.add(event_id)
    assert len(ids) == 2


@each_database
def test_in_a_database_of_0_1_4_its_client_and_the_current_one_recognize_each_others_keys(create, enqueue):
    database = create(is_released=True)
    for key, is_released in [("released first", True), ("current first", False)]:
        event_id = enqueue(database, key, is_released=is_released)
        assert enqueue(database, key, is_released=not is_released) == "duplicate"
        assert stored_ids(database, key) == [event_id]


def test_a_key_needs_the_migration_on_postgresql_and_the_error_says_so(postgres, tmp_path, enqueue, capfd):
    with pytest.raises(subprocess.CalledProcessError):
        enqueue(Database(tmp_path, postgres, RELEASE), "created:42")
    assert "outbox_id_for_key does not exist; run `outbox migrate up`" in capfd.readouterr().err


@pytest.mark.parametrize("script", ["0001_source.sql", "0002_source.sql"])
def test_on_mysql_the_clients_and_the_relay_give_a_key_the_same_id(mysql, sqlite, enqueue, script):
    source = MySqlSource(mysql, migrated=False).attach(sqlite)
    source.run_script((ROOT / "migrations/mysql" / script).read_text())
    columns = "aggregate_type, aggregate_id, idempotency_key"
    source.query(f"INSERT INTO outbox_tasks ({columns}) VALUES ('Order', 'plain SQL', 'créé:42')")
    event_id = enqueue(source, "créé:42")
    sqlite.run("run", "--once")
    assert sqlite.query("SELECT id, aggregate_id FROM outbox_tasks") == [(event_id, "plain SQL")]
