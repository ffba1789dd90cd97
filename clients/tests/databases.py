"""A database without an outbox, or with the one that a release has left."""

import os
import re
import shutil
import sqlite3
import subprocess
import uuid
from contextlib import closing
from pathlib import Path

import psycopg

from processes import TIMEOUT
from servers import RELAY_ENVIRONMENT, ROOT, create_database


class Database:
    is_mysql = False

    def __init__(self, directory, server, release=None, name=None):
        name, self.is_postgres = name or f"test_{uuid.uuid4().hex}", server is not None
        self.path = directory / f"{name}.db"
        self.url = f"{server}/{name}" if server else f"sqlite://{self.path}"
        fixtures = ROOT / "tests/released" / str(release)
        if server:
            create_database(server, name)
            if release:
                self._tool("psql", "-vON_ERROR_STOP=1", "-1f", fixtures / "postgres.sql")
        elif release:
            shutil.copy(fixtures / "sqlite.db", self.path)

    def connect(self):
        if self.is_postgres:
            return psycopg.connect(self.url, autocommit=True)
        return closing(sqlite3.connect(self.path, timeout=TIMEOUT))

    def query(self, sql):
        with self.connect() as conn:
            cursor = conn.execute(sql)
            rows = cursor.fetchall() if cursor.description else None
            conn.commit()
            return rows

    def has_lock_waiter(self, table):
        waiters = f"SELECT 1 FROM pg_locks WHERE relation = '{table}'::regclass AND NOT granted"
        return bool(self.query(waiters))

    def outbox(self, *arguments, schema="public"):
        settings = {"OUTBOX_STORE__URL": self.url}
        if self.is_postgres:
            settings["OUTBOX_STORE__POSTGRES__SCHEMA"] = schema
        command = [os.environ["OUTBOX_BIN"], *arguments]
        return subprocess.check_output(command, env=RELAY_ENVIRONMENT | settings, text=True)

    def describe(self, schema="public"):
        """Returns the outbox's objects with their owners and privileges, and the recorded migrations."""
        records = "SELECT version, name, breaking FROM {} ORDER BY version"
        if not self.is_postgres:
            objects = "SELECT sql FROM sqlite_master WHERE tbl_name LIKE '%outbox%' ORDER BY name"
            return self.query(objects) + self.query(records.format("_outbox_migrations"))
        dump = self._tool("pg_dump", "--schema-only", "-T*alembic*", "-T*knex*", "-Ndrizzle")
        lines = [line for line in dump.splitlines() if not re.match(r"\\(un)?restrict", line)]
        return lines + self.query(records.format('"' + schema.replace('"', '""') + '".outbox_migrations'))

    def _tool(self, name, *arguments):
        with psycopg.connect(self.url) as conn:
            [directory] = conn.execute("SELECT setting FROM pg_config WHERE name = 'BINDIR'").fetchone()
        return subprocess.check_output([Path(directory, name), *arguments, self.url], text=True)
