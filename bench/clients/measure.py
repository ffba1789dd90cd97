"""One run of one worker on a new database."""

import json
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import psycopg

from figures import children_cpu, own_cpu
from products import Product
from server import Server

RUN_TIMEOUT = 60
LATENCY_JOBS = 20
LATENCY_INTERVAL = 0.05


def throughput(
    server: Server, program: Sequence[str], product: Product, concurrency: int, jobs: int
) -> dict[str, float]:
    """Times a backlog from the first handler call until the database shows that every job succeeded."""
    with server.database(product.install) as url, psycopg.connect(url, autocommit=True) as conn:
        with conn.transaction():
            for n in range(jobs):
                product.enqueue(conn, n)
        conn.execute("VACUUM ANALYZE")
        with worker(program, product, url, concurrency, jobs) as (pid, read_line):

            def usage() -> dict[str, float]:
                return {
                    "worker CPU µs/job": own_cpu(pid),
                    "engine CPU µs/job": children_cpu(pid),
                    "PostgreSQL CPU µs/job": own_cpu(server.pid) + children_cpu(server.pid),
                    "write transactions/job": next_transaction_id(conn),
                }

            read_line()
            before = usage()
            starts = json.loads(read_line())
            wait_until_finished(conn, product)
            seconds = time.monotonic() - min(starts)
            costs = {name: (value - before[name]) / jobs for name, value in usage().items()}
            return {"jobs/s": jobs / seconds, **costs}


def latency(server: Server, program: Sequence[str], product: Product) -> dict[str, float]:
    """Times single jobs from just before their COMMIT until an idle worker calls the handler."""
    with (
        server.database(product.install) as url,
        psycopg.connect(url, autocommit=True) as conn,
        worker(program, product, url, 1, LATENCY_JOBS + 1) as (_, read_line),
    ):
        # The first job shows that the worker is ready, and is not measured.
        product.enqueue(conn, 0)
        read_line()
        commits = []
        for n in range(1, LATENCY_JOBS + 1):
            wait_until_finished(conn, product)
            time.sleep(LATENCY_INTERVAL)
            with conn.transaction():
                product.enqueue(conn, n)
                commits.append(time.monotonic())
            # Polling at once would compete with the worker for the CPU.
            time.sleep(LATENCY_INTERVAL / 2)
        starts = json.loads(read_line())[1:]
        waits = [start - commit for start, commit in zip(starts, commits, strict=True)]
        return {"ms": 1000 * statistics.median(waits)}


@contextmanager
def worker(
    program: Sequence[str], product: Product, url: str, concurrency: int, jobs: int
) -> Iterator[tuple[int, Callable[[], str]]]:
    """Yields the worker's process id, and a function that reads a line of its output."""
    command = [*program, product.name, url, str(concurrency), str(jobs)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:

        def read_line() -> str:
            line: str = process.stdout.readline() if process.stdout else ""
            if not line:
                raise RuntimeError(f"{product.name} failed, or did not run {jobs} jobs in {RUN_TIMEOUT} s")
            return line

        watchdog = threading.Timer(RUN_TIMEOUT, process.kill)
        watchdog.start()
        try:
            yield process.pid, read_line
        finally:
            process.terminate()
            process.wait()
            watchdog.cancel()


def wait_until_finished(conn: psycopg.Connection, product: Product) -> None:
    deadline = time.monotonic() + RUN_TIMEOUT
    while conn.execute(f"{product.unfinished_jobs} LIMIT 1").rowcount:
        if time.monotonic() > deadline:
            raise RuntimeError(f"{product.name} still has unfinished jobs after {RUN_TIMEOUT} s")
        time.sleep(0.005)


def next_transaction_id(conn: psycopg.Connection) -> int:
    [(xmax,)] = conn.execute("SELECT pg_snapshot_xmax(pg_current_snapshot())::text")
    return int(xmax)
