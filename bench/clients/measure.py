"""One run of one product on a new database."""

import select
import statistics
import time
from collections.abc import Sequence
from contextlib import ExitStack

import psycopg

from figures import children_cpu, own_cpu
from products import Product
from server import Server
from worker_process import RUN_TIMEOUT, WorkerProcess, start_times

LATENCY_JOBS = 20
LATENCY_INTERVAL = 0.075
# A new worker polls at first. Within this time, it has connected its listener and waits for notifications.
SETTLE_TIME = 0.6


def throughput(
    server: Server,
    program: Sequence[str],
    product: Product,
    jobs: int,
    processes: int,
    concurrency: int,
    warm_up_jobs: int,
    job_ms: int,
) -> dict[str, float]:
    """Times a backlog from the end of the warm-up until the database shows that every job succeeded."""
    all_jobs = jobs + processes * warm_up_jobs
    with (
        server.database(product.install) as url,
        psycopg.connect(url, autocommit=True) as conn,
        ExitStack() as stack,
    ):
        product.enqueue(conn, range(all_jobs))
        conn.execute("VACUUM ANALYZE")
        workers = [
            stack.enter_context(
                WorkerProcess(program, product, url, concurrency, warm_up_jobs, all_jobs - 1, job_ms)
            )
            for _ in range(processes)
        ]
        pids = [worker.pid for worker in workers]

        def usage() -> dict[str, float]:
            return {
                "worker CPU µs/job": sum(map(own_cpu, pids)),
                "engine CPU µs/job": children_cpu(pids),
                "PostgreSQL CPU µs/job": own_cpu(server.pid) + children_cpu([server.pid]),
                "write transactions/job": next_transaction_id(conn),
            }

        for worker in workers:
            worker.read_line()
        before, resumed_at = usage(), time.monotonic()
        for worker in workers:
            worker.write_line()
        # Polling adds to PostgreSQL's CPU time, so it begins only when the last job has started.
        select.select(workers, [], [])[0][0].read_line()
        wait_until_finished(conn, product)
        seconds = time.monotonic() - resumed_at
        costs = {name: (value - before[name]) / jobs for name, value in usage().items()}
        start_times(workers, range(all_jobs), min_jobs_each=warm_up_jobs + concurrency + 1)
        return {"jobs/s": jobs / seconds, **costs}


def latency(server: Server, program: Sequence[str], product: Product, beside_busy: bool) -> dict[str, float]:
    """Times single jobs from just before their COMMIT until an idle worker calls the handler."""
    with (
        server.database(product.install) as url,
        psycopg.connect(url, autocommit=True) as conn,
        ExitStack() as stack,
    ):

        def start_worker(warm_up_jobs: int) -> WorkerProcess:
            return stack.enter_context(WorkerProcess(program, product, url, 1, warm_up_jobs, LATENCY_JOBS))

        if beside_busy:
            # This worker is idle after its first job, and its second job lasts until the run ends.
            # No other job has the key of job -1, because the remainder of a negative number is negative.
            busy = start_worker(warm_up_jobs=1)
            product.enqueue(conn, [-2])
            wait_until_finished(conn, product)
            time.sleep(SETTLE_TIME)
            product.enqueue(conn, [-1])
            busy.read_line()
        # Job 0 shows that the worker is ready, and is not measured.
        idle = start_worker(warm_up_jobs=0)
        product.enqueue(conn, [0])
        idle.read_line()
        idle.write_line()
        time.sleep(SETTLE_TIME)
        commits = {}
        for n in range(1, LATENCY_JOBS + 1):
            time.sleep(LATENCY_INTERVAL)
            with conn.transaction():
                product.enqueue(conn, [n])
                commits[n] = time.monotonic()
        idle.read_line()
        wait_until_finished(conn, product, running_jobs=int(beside_busy))
        starts = start_times([idle], range(LATENCY_JOBS + 1))
        delays = [1000 * (starts[n] - commit) for n, commit in commits.items()]
        return {"median delay in ms": statistics.median(delays), "longest delay in ms": max(delays)}


def wait_until_finished(conn: psycopg.Connection, product: Product, running_jobs: int = 0) -> None:
    deadline = time.monotonic() + RUN_TIMEOUT
    while conn.execute(f"{product.unfinished_jobs} OFFSET {running_jobs} LIMIT 1").rowcount:
        if time.monotonic() > deadline:
            raise RuntimeError(f"{product.name} still has unfinished jobs after {RUN_TIMEOUT} s")
        time.sleep(0.005)


def next_transaction_id(conn: psycopg.Connection) -> int:
    [(xmax,)] = conn.execute("SELECT pg_snapshot_xmax(pg_current_snapshot())::text")
    return int(xmax)
