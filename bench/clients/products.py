"""How to install each product's tables, enqueue jobs, and start a worker."""

import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import psycopg
from outbox_client.migrations import migrate
from procrastinate.schema import SchemaManager

HERE = Path(__file__).resolve().parent
PYTHON_WORKER = (sys.executable, str(HERE / "worker.py"))
NODE_WORKER = ("node", str(HERE / "worker.mjs"))


@dataclass(frozen=True)
class Product:
    name: str
    worker_arguments: tuple[str, ...]
    """The last arguments of the worker program."""
    install: Callable[[str], object]
    insert_jobs: str
    """A statement without its FROM clause, which enqueues a job with the payload `n` for each row."""
    unfinished_jobs: str
    """A query for the jobs that have not succeeded."""

    def enqueue(self, conn: psycopg.Connection, numbers: Iterable[int]) -> None:
        conn.execute(f"{self.insert_jobs} FROM unnest(%s::int[]) AS n", [list(numbers)])


def install_outbox(url: str) -> None:
    with psycopg.connect(url) as conn:
        migrate(conn)


def install_with_engine(engine: Path, url: str) -> None:
    command = [str(engine), "migrate", "up", "--set", f"store.url={url}"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=60, env={"RUST_LOG": "warn"})


def install_procrastinate(url: str) -> None:
    with psycopg.connect(url) as conn:
        conn.execute(SchemaManager.get_schema())


def install_graphile_worker(url: str) -> None:
    command = [str(HERE / "node_modules/.bin/graphile-worker"), "--schema-only", "--connection", url]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=60)


def outbox(keys: int | None, engine: Path | None = None) -> Product:
    """Without `keys`, the rows are those of `enqueue_job`. Without `engine`, the packaged one runs."""
    key = f"'account', mod(n, {keys})" if keys else "'outbox-job', gen_random_uuid()"
    return Product(
        "other engine" if engine else "outbox",
        ("outbox", str(engine)) if engine else ("outbox",),
        partial(install_with_engine, engine) if engine else install_outbox,
        "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload)"
        # Like the clients' ids, these ids ascend.
        f" SELECT ('1' || lpad(to_hex(n), 31, '0'))::uuid, 'bench', {key}, 'record', to_json(n)",
        "SELECT FROM outbox_tasks WHERE status <> 'PUBLISHED'",
    )


PROCRASTINATE = Product(
    "Procrastinate",
    ("procrastinate",),
    install_procrastinate,
    "INSERT INTO procrastinate_jobs (queue_name, task_name, args)"
    " SELECT 'bench', 'record', jsonb_build_object('n', n)",
    "SELECT FROM procrastinate_jobs WHERE status <> 'succeeded'",
)
GRAPHILE_WORKER = Product(
    "Graphile Worker",
    ("graphile-worker",),
    install_graphile_worker,
    "SELECT graphile_worker.add_job('record', to_json(n))",
    "SELECT FROM graphile_worker._private_jobs",
)
BATCHING_GRAPHILE_WORKER = replace(
    GRAPHILE_WORKER,
    name="Graphile Worker with batches",
    worker_arguments=("graphile-worker", "500"),
    # With one call of add_job for each job, enqueuing the backlog would take longer than running it.
    insert_jobs="SELECT graphile_worker.add_jobs(array_agg("
    "('record', to_json(n), NULL, NULL, NULL, NULL, NULL, NULL)::graphile_worker.job_spec ORDER BY n))",
)
