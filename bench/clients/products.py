"""How to install each product's tables, enqueue a job, and start a worker."""

import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import psycopg
from outbox_client import enqueue_job
from outbox_client.migrations import migrate
from procrastinate.schema import SchemaManager

HERE = Path(__file__).resolve().parent
PYTHON_WORKER = (sys.executable, str(HERE / "worker.py"))
NODE_WORKER = ("node", str(HERE / "worker.mjs"))


@dataclass(frozen=True)
class Product:
    name: str
    """The first argument of the worker program."""
    install: Callable[[str], object]
    enqueue: Callable[[psycopg.Connection, int], object]
    unfinished_jobs: str
    """A query for the jobs that have not succeeded."""


def install_outbox(url: str) -> None:
    with psycopg.connect(url) as conn:
        migrate(conn)


def install_procrastinate(url: str) -> None:
    with psycopg.connect(url) as conn:
        conn.execute(SchemaManager.get_schema())


def install_graphile_worker(url: str) -> None:
    command = [str(HERE / "node_modules/.bin/graphile-worker"), "--schema-only", "--connection", url]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=60)


OUTBOX = Product(
    "outbox",
    install_outbox,
    lambda conn, n: enqueue_job(conn, "bench", "record", n),
    "SELECT FROM outbox_tasks WHERE status <> 'PUBLISHED'",
)
PROCRASTINATE = Product(
    "procrastinate",
    install_procrastinate,
    lambda conn, n: conn.execute(
        "INSERT INTO procrastinate_jobs (queue_name, task_name, args)"
        " VALUES ('bench', 'record', jsonb_build_object('n', %s::int))",
        [n],
    ),
    "SELECT FROM procrastinate_jobs WHERE status <> 'succeeded'",
)
GRAPHILE_WORKER = Product(
    "graphile-worker",
    install_graphile_worker,
    lambda conn, n: conn.execute("SELECT graphile_worker.add_job('record', to_json(%s::int))", [n]),
    "SELECT FROM graphile_worker._private_jobs",
)
