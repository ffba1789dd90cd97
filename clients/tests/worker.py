"""The worker that the tests start. typescript/tests/worker.js has the same handlers."""

import asyncio
import json
import os
import sqlite3
import sys
import time
from contextlib import closing

from outbox_client import Permanent, Snooze, Worker, enqueue_job

settings = json.loads(sys.argv[1])
worker = Worker(settings["url"], settings["queue"], **settings["options"])


def say(text):
    sys.stdout.write(text + "\n")


@worker.handler("show")
def show(job):
    fields = [job.queue, job.event_type, job.aggregate_type, job.aggregate_id, job.headers["tenant"]]
    say(" ".join(map(str, [*fields, job.attempt, job.max_attempts, job.lost_count])))
    say(f"created {job.created_at.timestamp()}")


@worker.handler("succeed")
async def succeed(job):
    pass


@worker.handler("fail")
def fail(job):
    raise RuntimeError("broken \0 \ud800 " + "é" * 2_000_000)


@worker.handler("permanent")
async def permanent(job):
    raise Permanent("no such user")


@worker.handler("snooze")
def snooze(job):
    raise Snooze(3600, "the mail server is down")


@worker.handler("generator")
def generator(job):
    yield


@worker.handler("block")
def block(job):
    say(f"started {job.id}")
    while not os.path.exists(job.id):
        if job.cancelled:
            say(f"cancelled {job.id}")
            return
        time.sleep(0.02)


@worker.handler("ignore_cancellation")
async def ignore_cancellation(job):
    """Blocks the event loop."""
    say(f"started {job.id}")
    while not os.path.exists(job.id):  # noqa: ASYNC240
        time.sleep(0.02)  # noqa: ASYNC251


@worker.handler("wait")
async def wait(job):
    say(f"started {job.id}")
    try:
        while not os.path.exists(job.id):  # noqa: ASYNC110, ASYNC240
            await asyncio.sleep(0.02)
    except asyncio.CancelledError:
        say(f"cancelled {job.id}")
        raise


def connect(url):
    if url.startswith("sqlite://"):
        return sqlite3.connect(url.removeprefix("sqlite://"), timeout=60)
    import psycopg

    return psycopg.connect(url)


@worker.handler("copy")
@worker.handler("copy_and_block")
@worker.handler("copy_without_commit")
def copy(job):
    schema = settings["database"]["schema"]
    with closing(connect(settings["database"]["url"])) as conn:
        enqueue_job(conn, "copies", "copy", job.payload, schema=schema)
        job.ack(conn, schema=schema)
        if job.event_type != "copy_without_commit":
            conn.commit()
    if job.event_type == "copy_and_block":
        block(job)


worker.run()
