"""A private PostgreSQL server with default settings, except for the number of connections."""

import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

# Each of the 20 worker processes of a run can open 11 connections.
MAX_CONNECTIONS = 250


@dataclass(frozen=True)
class Server:
    url: str
    pid: int

    def execute(self, sql: str) -> None:
        with psycopg.connect(f"{self.url}/postgres", autocommit=True) as conn:
            conn.execute(sql)

    @contextmanager
    def database(self, install: Callable[[str], object] = lambda _: None) -> Iterator[str]:
        """Yields the URL of a new database after `install` has created its tables."""
        self.execute("CREATE DATABASE bench")
        install(f"{self.url}/bench")
        yield f"{self.url}/bench"
        self.execute("DROP DATABASE bench WITH (FORCE)")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def postgres_server() -> Iterator[Server]:
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    programs = Path(os.environ.get("OUTBOX_TEST_POSTGRES_BIN") or installed[-1].parent)
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    port = free_port()
    with tempfile.TemporaryDirectory() as directory:
        if user:
            shutil.chown(directory, user)

        def pg_ctl(*arguments: str) -> None:
            command = [str(programs / "pg_ctl"), "-Ddata", *arguments]
            subprocess.run(command, check=True, user=user, cwd=directory, stdout=subprocess.DEVNULL)

        pg_ctl("init", "-o", "-N -Atrust -Upostgres -EUTF8 --locale=C")
        pg_ctl("start", "-llog", "-o", f"-p{port} -k{directory} -h127.0.0.1 -N{MAX_CONNECTIONS}")
        try:
            pid = int(Path(directory, "data/postmaster.pid").read_text().split()[0])
            yield Server(f"postgresql://postgres@127.0.0.1:{port}", pid)
        finally:
            pg_ctl("stop", "-mimmediate")
