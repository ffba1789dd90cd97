"""Runs each job once, with `drain` or with an engine. drain-or-run.js has the same handler."""

import json
import os
import sqlite3
import sys

import psycopg

from outbox_client import Job, Outbox, Permanent, Snooze, testing

mode, url, schema, policy, delayed = json.loads(sys.argv[1])
app = Outbox(database=url, schema=schema, engine=os.environ["OUTBOX_BIN"])
app.queue("mail", **policy)


def act(action: str, job: Job):
    if action == "snooze":
        raise Snooze(3600)
    if action == "permanent":
        raise Permanent("no such user")
    if action == "fail" or (action == "fail once" and job.attempt == 1):
        raise KeyError(f"attempt {job.attempt} of {job.max_attempts}")
    results = {"return nothing": None, "return too much": "x" * 65_535}
    return results.get(action, [action, job.attempt, job.max_attempts])


for job_type in ["act", "other"]:
    app.job(queue="mail", type=job_type)(act)
if mode == "engine":
    app.run(once=True)
else:
    with psycopg.connect(url) if schema else sqlite3.connect(url.removeprefix("sqlite://")) as conn:
        testing.drain(app, conn, delayed=delayed, raise_errors=False)
