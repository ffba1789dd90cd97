"""A Python worker that logs only warnings and errors.

Usage: worker.py DATABASE_URL CONCURRENCY WARM_UP_JOBS LAST_JOB JOB_MS (outbox [ENGINE] | procrastinate)

After WARM_UP_JOBS, the worker prints "waiting", and its handlers wait for the first line of standard input.
It prints "last" when the job with the number LAST_JOB starts. After a second line of input, it prints the
start time of each job as a JSON object, in seconds of the system's monotonic clock.
Each handler sleeps for JOB_MS milliseconds.
"""

import asyncio
import itertools
import json
import logging
import sys
import threading
import time

url = sys.argv[1]
concurrency, warm_up_jobs, last_job, job_ms = map(int, sys.argv[2:6])
product, *engine = sys.argv[6:]
starts: dict[int, float] = {}
calls = itertools.count()
resumed = threading.Event()


async def record(n: int) -> None:
    call = next(calls)
    if call == warm_up_jobs:
        print("waiting", flush=True)
    if call >= warm_up_jobs and not resumed.is_set():
        await asyncio.to_thread(resumed.wait)
    starts[n] = time.monotonic()
    if n == last_job:
        print("last", flush=True)
    if job_ms > 0:
        await asyncio.sleep(job_ms / 1000)


def read_input() -> None:
    sys.stdin.readline()
    resumed.set()
    if sys.stdin.readline():
        print(json.dumps(starts), flush=True)


def run_outbox() -> None:
    from outbox_client import Outbox

    app = Outbox(database=url, engine=engine[0] if engine else None)
    app.job(queue="bench", type="record")(record)
    app.run(concurrency=concurrency)


def run_procrastinate() -> None:
    from procrastinate import App, PsycopgConnector

    # It warns about an app in the main module, which matters only if jobs are imported by name.
    logging.getLogger("procrastinate.blueprints").setLevel(logging.ERROR)
    app = App(connector=PsycopgConnector(conninfo=url))
    app.task(queue="bench", name="record")(record)
    app.run_worker(concurrency=concurrency)


logging.basicConfig(level=logging.WARNING)
threading.Thread(target=read_input, daemon=True).start()
{"outbox": run_outbox, "procrastinate": run_procrastinate}[product]()
