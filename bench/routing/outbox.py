"""A new database with its configuration file, and the relay that serves it."""

import json
import os
import re
import sqlite3
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import psycopg

from bench.clients.figures import children_cpu, own_cpu
from bench.clients.server import Server

SECRET = "whsec_" + "A" * 32
START_TIMEOUT = 60


@dataclass(frozen=True)
class Setup:
    binary: Path
    server: Server | None
    """`None` selects SQLite."""


@dataclass(frozen=True)
class Outbox:
    setup: Setup
    directory: Path
    conn: psycopg.Connection | sqlite3.Connection

    def number(self, sql: str) -> int:
        [(value,)] = self.conn.execute(sql)
        return int(value)

    def insert(self, table: str, rows: Sequence[Sequence[Any]]) -> None:
        """Commits the rows in one transaction."""
        placeholders = ", ".join(["%s" if self.setup.server else "?"] * len(rows[0]))
        self.conn.execute("BEGIN" if self.setup.server else "BEGIN IMMEDIATE")
        self.conn.cursor().executemany(f"INSERT INTO {table} VALUES ({placeholders})", rows)
        self.conn.execute("COMMIT")

    def add_endpoints(self, urls: Sequence[str], per_tenant: int = 1) -> None:
        """Tenants are numbered from zero."""
        rows = [(f"ep{n}", "customers", str(n // per_tenant), url, SECRET) for n, url in enumerate(urls)]
        self.insert("outbox_endpoints (id, queue, tenant, url, secret)", rows)
        self.conn.execute("ANALYZE outbox_endpoints" if self.setup.server else "PRAGMA wal_checkpoint")

    def add_events(self, events: Iterable[tuple[int, int]]) -> None:
        """Commits an event of about 500 bytes for each pair of a key and a tenant."""
        payload = json.dumps({"sent": time.monotonic(), "pad": "x" * 465})
        rows = [("Order", str(key), payload, f'{{"tenant": "{tenant}"}}') for key, tenant in events]
        self.insert("outbox_tasks (aggregate_type, aggregate_id, payload, headers)", rows)

    def count_writes(self) -> str:
        """Returns a query for the number of inserted, updated and deleted rows."""
        if self.setup.server:
            return "SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_user_tables"
        tables = list(
            self.conn.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND name GLOB 'outbox*'")
        )
        self.conn.execute("CREATE TABLE writes AS SELECT 0 AS n")
        for (table,), change in product(tables, ("INSERT", "UPDATE", "DELETE")):
            trigger = f"count_{table}_{change} AFTER {change} ON {table}"
            self.conn.execute(f"CREATE TRIGGER {trigger} BEGIN UPDATE writes SET n = n + 1; END")
        return "SELECT n FROM writes"

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        # Inherited variables could change the relay's settings.
        with (self.directory / "log").open("w") as log:
            command = [str(self.setup.binary), *arguments]
            return subprocess.Popen(command, cwd=self.directory, env={}, stdout=log, stderr=log)

    def log(self) -> str:
        return (self.directory / "log").read_text()

    @contextmanager
    def relay(self) -> Iterator[Relay]:
        with self.start("run") as process:
            try:
                deadline = time.monotonic() + START_TIMEOUT
                while "relay started" not in self.log():
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"the relay did not start: {self.log()}")
                    time.sleep(0.05)
                yield Relay(process.pid, self.setup.server)
                if process.poll() is not None:
                    raise RuntimeError(f"the relay exited during the run: {self.log()[-2000:]}")
            finally:
                process.kill()


@dataclass(frozen=True)
class Relay:
    pid: int
    server: Server | None

    def cpu(self) -> float:
        """Returns the CPU time in microseconds of the relay and of PostgreSQL."""
        database = own_cpu(self.server.pid) + children_cpu([self.server.pid]) if self.server else 0
        return own_cpu(self.pid) + database

    def peak_mebibytes(self) -> float:
        [kibibytes] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        return int(kibibytes) / 1024

    def open_sockets(self) -> int:
        count = 0
        for descriptor in Path(f"/proc/{self.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                count += os.readlink(descriptor).startswith("socket:")
        return count


@contextmanager
def new_outbox(setup: Setup, queues: str) -> Iterator[Outbox]:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        conn: psycopg.Connection | sqlite3.Connection
        if setup.server:
            url = stack.enter_context(setup.server.database())
            conn = psycopg.connect(url, autocommit=True)
        else:
            url = "sqlite://outbox.db"
            conn = sqlite3.connect(directory / "outbox.db", timeout=60, isolation_level=None)
        stack.enter_context(closing(conn))
        (directory / "outbox.toml").write_text(f'store.url = "{url}"\nhttp.listen = "off"\n{queues}')
        outbox = Outbox(setup, directory, conn)
        if outbox.start("migrate", "up").wait():
            raise RuntimeError(f"the migration failed: {outbox.log()}")
        yield outbox
