"""The worker that the tests start.

clients/typescript/tests/worker.js and tests/src/bin/scenario-worker have the same handlers. A handler that
prints "started" returns when the test creates a file that is named after the job's id.
"""

import asyncio
import json
import os
import sqlite3
import sys
import time
from contextlib import closing

from outbox_client import Permanent, Snooze, Worker, enqueue_job
from outbox_client._group import WorkerGroup

settings = json.loads(sys.argv[1])
if not settings["url"]:
    settings["options"] |= {"database": settings["database"]["url"], "schema": settings["database"]["schema"]}
worker = Worker(settings["url"], settings["queue"], **settings["options"])


def say(text):
    sys.stdout.write(text + "\n")


@worker.handler("show")
def show(job):
    fields = [job.queue, job.event_type, job.aggregate_type, job.aggregate_id, job.headers["tenant"]]
    say(" ".join(map(str, [*fields, job.attempt, job.max_attempts, job.lost_count])))
    say(f"created {job.created_at.timestamp()}")


@worker.handler("show_tenant")
def show_tenant(job):
    """The Rust worker does not have this handler."""
    say(f"tenant of {job.payload}: {json.dumps(job.tenant)}")


@worker.handler("succeed")
async def succeed(job):
    pass


@worker.handler("fail")
def fail(job):
    raise RuntimeError("broken \0 \ud800 " + "é" * 2_000_000)


@worker.handler("fail_with_cause")
def fail_with_cause(job):
    raise RuntimeError("cannot send the mail") from OSError("connection refused")


@worker.handler("permanent")
async def permanent(job):
    raise Permanent("no such user")


@worker.handler("snooze")
def snooze(job):
    raise Snooze(3600, "the mail server is down")


@worker.handler("generator")
def generator(job):
    yield


def block(job, is_cancelled):
    say(f"started {job.id}")
    while not os.path.exists(job.id):
        if is_cancelled():
            say(f"cancelled {job.id}")
            return
        time.sleep(0.02)


@worker.handler("block")
@worker.handler("poll")
def poll(job):
    """Returns normally when it sees its cancellation. In TypeScript, "block" also blocks the event loop."""
    block(job, lambda: job.cancelled)


@worker.handler("work")
@worker.handler("hang")
def work(job):
    """Never looks at its cancellation. Rust can drop a future, so there "hang" blocks its thread."""
    block(job, lambda: False)


@worker.handler("ignore_cancellation")
async def ignore_cancellation(job):
    """Blocks the event loop."""
    work(job)


@worker.handler("wait")
async def wait(job):
    """Fails when it is cancelled."""
    say(f"started {job.id}")
    try:
        while not os.path.exists(job.id):  # noqa: ASYNC110, ASYNC240
            await asyncio.sleep(0.02)
    except asyncio.CancelledError:
        say(f"cancelled {job.id}")
        raise


def connect(url):
    if url.startswith("sqlite://"):
        return sqlite3.connect(url.removeprefix("sqlite://"), timeout=30)
    import psycopg

    return psycopg.connect(url)


@worker.handler("copy")
@worker.handler("copy_without_commit")
def copy(job):
    schema = settings["database"]["schema"]
    with closing(connect(settings["database"]["url"])) as conn:
        enqueue_job(conn, "copies", "copy", job.payload, schema=schema)
        try:
            job.ack(conn, schema=schema)
        except Exception as error:
            say(f"ack failed: {error}")
            raise
        if job.event_type != "copy_without_commit":
            conn.commit()


@worker.handler("copy_and_fail")
def copy_and_fail(job):
    copy(job)
    raise OSError("the hook failed")


@worker.handler("copy_and_wait")
async def copy_and_wait(job):
    copy(job)
    await wait(job)


@worker.handler("work_and_copy")
def work_and_copy(job):
    work(job)
    copy(job)


if "second_queue" in settings:
    handlers = dict.fromkeys([settings["queue"], settings["second_queue"]], worker._handlers)
    WorkerGroup(handlers, [], url=settings["url"], **settings["options"]).run()
else:
    worker.run()
