"""An application's database that has the tables of a source, on PostgreSQL, MySQL, MariaDB or SQLite."""

import re
import sqlite3
import uuid
from contextlib import closing

import psycopg
import pymysql
from pymysql.constants import CLIENT

from servers import BUSY_TIMEOUT, ROOT, create_database


class Source:
    is_postgres = is_mysql = False
    schema = None

    def attach(self, store, url=None):
        """Makes the commands of `store` read this source, and deliver the queue `default` to events.jsonl."""
        with open(store.directory / "outbox.toml", "a") as config:
            config.write(f"""
                source.url = '{url or self.url}'
                queues.default.sink = "out"
                sinks.out = {{ type = "file", path = "events.jsonl" }}
            """)
        return self

    def query(self, sql, *parameters):
        """Commits at once. The placeholder is `?`."""
        with closing(self.connect()) as conn, closing(conn.cursor()) as cursor:
            if (self.is_mysql or self.is_postgres) and parameters:
                sql = sql.replace("?", "%s")
            cursor.execute(sql, *[parameters] * bool(parameters))
            rows = list(cursor.fetchall()) if cursor.description else None
            conn.commit()
            return rows

    def count(self, table="outbox_tasks"):
        return self.query(f"SELECT count(*) FROM {table}")[0][0]


class SqliteSource(Source):
    def __init__(self, directory, name="shop", *, migrated=True):
        self.name, self.path = name, directory / f"{name}.db"
        self.url = f"sqlite://{self.path}"
        with closing(self.connect()) as conn:
            conn.execute("PRAGMA journal_mode = WAL")
            if migrated:
                conn.executescript((ROOT / "migrations/sqlite-source/0002_source.sql").read_text())

    def connect(self, **options):
        return sqlite3.connect(self.path, timeout=BUSY_TIMEOUT, **options)


class PostgresSource(Source):
    """A new database, whose name must start with `test_`. The tables are in the schema `public`."""

    is_postgres = True

    def __init__(self, server, name=None, *, migrated=True):
        self.server, self.name = server, name or f"test_{uuid.uuid4().hex}"
        self.url = create_database(server, self.name)
        if migrated:
            self.query((ROOT / "migrations/postgres-source/0002_source.sql").read_text())

    def connect(self, **options):
        return psycopg.connect(self.url, **options)


class MySqlSource(Source):
    """A new database. If it is migrated, it also has the table `processed_events`."""

    is_mysql = True

    def __init__(self, server, name=None, *, migrated=True):
        self.server, self.name = server, name or f"test_{uuid.uuid4().hex}"
        self.url = f"mysql://root@127.0.0.1:{server.port}/{self.name}"
        self.socket_url = f"mysql://root@localhost/{self.name}?socket={server.socket}"
        # The arguments of `connect` in PyMySQL and mysqlclient.
        self.options = {"unix_socket": server.socket, "user": "root", "database": self.name}
        self.run_script(f"CREATE DATABASE `{self.name}`", database=None)
        if migrated:
            guide = (ROOT / "docs/consuming.md").read_text()
            processed_events = re.search(r"-- MySQL\n(CREATE TABLE .*?;)", guide, re.S)[1]
            self.run_script((ROOT / "migrations/mysql/0002_source.sql").read_text() + processed_events)

    def run_script(self, script, **options):
        with closing(self.connect(client_flag=CLIENT.MULTI_STATEMENTS, **options)) as conn:
            conn.query(script)
            conn.commit()

    def connect(self, **options):
        """Returns a PyMySQL connection, by default without autocommit."""
        # Creating a TLS context would take longer than the rest of most tests.
        return pymysql.connect(**self.options | {"ssl_disabled": True} | options)
