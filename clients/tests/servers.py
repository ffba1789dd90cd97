"""Private PostgreSQL and MySQL servers, and an outbox with its relay."""

import functools
import os
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import tempfile
import uuid
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import psycopg

from processes import TIMEOUT, Process, free_port, wait_until

ROOT = Path(os.environ["OUTBOX_TEST_ROOT"])
TOKEN = "s3cret-bearer-token"
# The seconds that the clients' READMEs recommend for SQLite.
BUSY_TIMEOUT = 30
# Longer than any SQLite driver or ORM waits by default.
LONG_LOCK_SECONDS = 7
# A variable such as OUTBOX_STORE__URL would override the test's configuration file.
RELAY_ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("OUTBOX_")}


@contextmanager
def postgres_server():
    """Yields the server's URL without a database name."""
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    programs = Path(os.environ.get("OUTBOX_TEST_POSTGRES_BIN") or installed[-1].parent)
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as directory:
        if user:
            shutil.chown(directory, user)
        options, port = {"user": user, "cwd": directory}, free_port()
        initdb = [programs / "initdb", "-N", "-Atrust", "-Upostgres", "-EUTF8", "--locale=C", "data"]
        subprocess.run(initdb, check=True, **options)
        command = [programs / "postgres", "-F", "-Ddata", f"-p{port}", f"-k{directory}", "-h127.0.0.1"]
        # The size of /dev/shm then does not matter.
        command.append("-cdynamic_shared_memory_type=mmap")
        with closing(Process(command, **options)) as server:
            try:
                server.wait_for("ready to accept connections")
                yield f"postgresql://postgres@127.0.0.1:{port}"
            finally:
                server.popen.send_signal(signal.SIGQUIT)
                server.wait()


class MySqlServer(NamedTuple):
    """The user root needs no password, neither on the socket nor on the port of 127.0.0.1."""

    socket: str
    port: int
    is_mariadb: bool


@contextmanager
def mysql_server():
    """Runs MariaDB, or the MySQL in the directory OUTBOX_TEST_MYSQL_BIN."""
    programs = os.environ.get("OUTBOX_TEST_MYSQL_BIN")
    with tempfile.TemporaryDirectory() as directory:
        # A starting server deletes the temporary tables in its tmpdir, even those of another server.
        options = ["--no-defaults", f"--datadir={directory}/data", f"--tmpdir={directory}"]
        # Containers often forbid io_uring.
        options += ["--innodb-use-native-aio=0", "--performance-schema=OFF"]
        options += ["--innodb-flush-log-at-trx-commit=0", *["--user=root"] * (os.geteuid() == 0)]
        if programs:
            # The X Plugin would listen on a fixed port of every interface.
            options += ["--innodb-redo-log-capacity=32M", "--sync-binlog=0", "--mysqlx=OFF"]
            command = [f"{programs}/mysqld", *options]
            install = [*command, "--initialize-insecure"]
        else:
            options.append("--innodb-log-file-size=32M")
            command = ["/usr/sbin/mariadbd", *options]
            install = ["mariadb-install-db", *options, "--auth-root-authentication-method=normal"]
            # Otherwise every user has all privileges on the databases whose names start with test_.
            install.append("--skip-test-db")
        subprocess.run(install, check=True, stdout=subprocess.DEVNULL)
        server = MySqlServer(f"{directory}/socket", free_port(), is_mariadb=not programs)
        command += [f"--socket={server.socket}", "--bind-address=127.0.0.1", f"--port={server.port}"]
        with closing(Process([*command, "--character-set-server=utf8mb4"])) as process:
            process.wait_for("ready for connections")
            yield server


def create_database(server, name, template="template1"):
    with psycopg.connect(f"{server}/postgres", autocommit=True) as conn:
        # Since PostgreSQL 15, the default strategy also writes every page to the WAL.
        strategy = "STRATEGY FILE_COPY" if conn.info.server_version >= 150000 else ""
        conn.execute(f"CREATE DATABASE {name} TEMPLATE {template} {strategy}")
    return f"{server}/{name}"


def drop_test_databases(server):
    with psycopg.connect(f"{server}/postgres", autocommit=True) as conn:
        for (name,) in conn.execute("SELECT datname FROM pg_database WHERE datname ~ '^test_'").fetchall():
            # PostgreSQL gives sessions 5 seconds to end. If one has stalled, the next call tries again.
            with suppress(psycopg.errors.ObjectInUse):
                conn.execute(f"DROP DATABASE {name} WITH (FORCE)")


def _migrate(url, schema=None):
    settings = {"OUTBOX_STORE__URL": url} | ({"OUTBOX_STORE__POSTGRES__SCHEMA": schema} if schema else {})
    command = [os.environ["OUTBOX_BIN"], "migrate", "up"]
    subprocess.run(command, env=RELAY_ENVIRONMENT | settings, stdout=subprocess.DEVNULL, check=True)


@functools.cache
def _postgres_template(server, schema):
    """Returns the name of a migrated database."""
    name = f"template_{uuid.uuid4().hex}"
    _migrate(create_database(server, name), schema)
    # A database cannot be copied while it has a session.
    with psycopg.connect(f"{server}/postgres", autocommit=True) as conn:
        wait_until(
            lambda: not conn.execute("SELECT FROM pg_stat_activity WHERE datname = %s", [name]).rowcount
        )
    return name


@functools.cache
def _sqlite_template():
    """Returns the contents of a migrated database file."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "outbox.db")
        _migrate(f"sqlite://{path}")
        with closing(sqlite3.connect(path)) as conn:
            conn.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        return path.read_bytes()


class Outbox:
    """A migrated database with the table `processed_events`. It uses SQLite unless a server is given."""

    is_mysql = False

    def __init__(self, directory, start, server=None, schema=None):
        self.directory, self.schema, self._start = directory, schema, start
        self.is_postgres = server is not None
        self.path = directory / "outbox.db"
        self.url = f"sqlite://{self.path}"
        if server:
            self.url = create_database(server, f"test_{uuid.uuid4().hex}", _postgres_template(server, schema))
            self._conn = psycopg.connect(self.url, autocommit=True, prepare_threshold=None)
            if schema:
                self.query("SELECT set_config('search_path', quote_ident(?), false)", schema)
        else:
            self.path.write_bytes(_sqlite_template())
            self._conn = sqlite3.connect(self.path, timeout=TIMEOUT, isolation_level=None)
        self._port = free_port()
        self.api = f"http://127.0.0.1:{self._port}"
        (directory / "tokens").write_text(TOKEN)
        (directory / "outbox.toml").write_text(f"""
            store.url = '{self.url}'
            {f"store.postgres.schema = '{schema}'" if schema else ""}
            http.listen = "off"
            sweeper.interval = "200ms"
            workers = {{ listen = "127.0.0.1:{self._port}", token_file = "tokens" }}
            queues.mail = {{ workers = true, published = "keep" }}
        """)
        guide = (ROOT / "docs/consuming.md").read_text()
        engine = "PostgreSQL" if server else "SQLite"
        self.query(
            re.search(rf"-- {engine}\n(CREATE TABLE IF NOT EXISTS processed_events.*?);", guide, re.S)[1]
        )

    def close(self):
        self._conn.close()

    def run(self, *arguments):
        command = [os.environ["OUTBOX_BIN"], *arguments]
        return subprocess.check_output(command, cwd=self.directory, env=RELAY_ENVIRONMENT)

    def start_relay(self):
        relay = self._start([os.environ["OUTBOX_BIN"], "run"], cwd=self.directory, env=RELAY_ENVIRONMENT)
        relay.wait_until(self._is_listening)
        return relay

    def connect(self):
        if self.is_postgres:
            return psycopg.connect(self.url)
        return sqlite3.connect(self.path, timeout=BUSY_TIMEOUT)

    def query(self, sql, *parameters):
        """Commits at once. All queries share a connection, because tests poll with them."""
        cursor = self._conn.execute(sql.replace("?", "%s") if self.is_postgres else sql, parameters)
        return cursor.fetchall() if cursor.description else None

    def add_job(self, job_type, payload="{}"):
        """Inserts a job without using a client, and returns its id."""
        job_id = str(uuid.uuid4())
        column = "payload_bytes" if self.is_postgres and isinstance(payload, bytes) else "payload"
        self.query(
            f"INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, {column}) "
            "VALUES (?, 'mail', 'outbox-job', ?, ?, ?)",
            *(job_id, job_id, job_type, payload),
        )
        return job_id

    def row(self, event_id, columns):
        return self.query(f"SELECT {columns} FROM outbox_tasks WHERE id = ?", event_id)[0]

    def count(self, table="outbox_tasks"):
        return self.query(f"SELECT count(*) FROM {table}")[0][0]

    def sessions(self):
        """Returns the sessions of relays and engines. After a kill, their claims can still commit."""
        condition = "datname = current_database() AND application_name = 'outbox'"
        sql = f"SELECT pid FROM pg_stat_activity WHERE {condition}"
        return set(self.query(sql)) if self.is_postgres else set()

    def payloads(self, queue):
        """Returns the stored text or bytes of each payload."""
        columns = "payload::text, payload_bytes" if self.is_postgres else "payload, NULL"
        rows = self.query(f"SELECT {columns} FROM outbox_tasks WHERE queue = ? ORDER BY seq", queue)
        return [binary if text is None else text for text, binary in rows]

    def _is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0
