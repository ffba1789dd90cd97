"""A Python worker that logs only warnings and errors.

Usage: python worker.py outbox|procrastinate DATABASE_URL CONCURRENCY JOBS

Prints one line when the first job starts. When all JOBS have started, prints their start times as a
JSON array, in seconds of the system's monotonic clock.
"""

import json
import logging
import sys
import time

product, url = sys.argv[1:3]
concurrency, jobs = map(int, sys.argv[3:5])
starts: dict[int, float] = {}


async def record(n: int) -> None:
    starts[n] = time.monotonic()
    if len(starts) == 1:
        print("started", flush=True)
    if len(starts) == jobs:
        print(json.dumps([starts[job] for job in range(jobs)]), flush=True)


def run_outbox() -> None:
    from outbox_client import Outbox

    app = Outbox(database=url)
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
{"outbox": run_outbox, "procrastinate": run_procrastinate}[product]()
