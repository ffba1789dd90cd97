"""Unique jobs, and the limit per key."""

import json
import os
import sys
from contextlib import closing
from datetime import datetime, timezone

import pytest

from outbox_client import Outbox, Snooze, enqueue, enqueue_job, get_job, testing

JOBS = """
from outbox_client import Outbox

app = Outbox(**{settings!r})
app.queue("search", ordering="none", max_in_flight_per_key=4)

@app.job(queue="search")
def reindex(request: int):
    return request
"""


def test_wrong_unique_keys_write_nothing(sqlite):
    reindex = Outbox().job(queue="search", type="reindex")(lambda _: None)
    with closing(sqlite.connect()) as conn:
        for options, message in [
            ({"unique_key": ""}, "unique_key: must not be empty"),
            ({"unique_key": "a\nb"}, "unique_key: must not contain"),
            ({"unique_key": "a" * 1017}, "unique_key: 1024 bytes .* use a shorter key"),
            ({"unique_key": 1, "key": ("Order", 7)}, "cannot be combined with key"),
            ({"unique_key": 1, "idempotency_key": "a"}, "cannot be combined with idempotency_key"),
            ({"unique_key": 1, "priority": -1}, "cannot be combined with a priority"),
            ({"key": ("outbox-unique", 7)}, "outbox-unique is reserved"),
        ]:
            with pytest.raises(ValueError, match=message):
                reindex.enqueue(conn, None, **options)
        with pytest.raises(TypeError, match="unique_key"):
            enqueue(conn, "Order", 7, unique_key=1)
        reindex.enqueue(conn, None, unique_key="a" * 1016)
        assert [job.key for job in testing.enqueued(conn)] == [("outbox-unique", "reindex/" + "a" * 1016)]


def test_drain_merges_only_unique_jobs_that_have_not_started(outbox):
    app = Outbox(schema=outbox.schema)

    @app.job(queue="search")
    def reindex(request: str):
        if request == "snoozed":
            raise Snooze(60)
        if request == "first":
            reindex.enqueue(conn, "during the run", unique_key=1)

    with closing(outbox.connect()) as conn:
        reindex.enqueue(conn, "snoozed", unique_key=1)
        testing.drain(app, conn)
        first, *others = (reindex.enqueue(conn, "first", unique_key=1, delay=delay) for delay in (0, 0, 60))
        reindex.enqueue(conn, "other key", unique_key=2)
        ran = [job.payload for job in testing.drain(app, conn, delayed=True)]
        assert ran == ["snoozed", "first", "other key", "during the run"]
        for job_id in others:
            assert get_job(conn, job_id, schema=outbox.schema).result == f"merged into {first}"


def test_a_worker_runs_a_burst_once_and_stores_the_limit_per_key(outbox, start):
    schema = outbox.schema
    settings = {"database": outbox.url, "engine": os.environ["OUTBOX_BIN"], "schema": schema}
    (outbox.directory / "jobs.py").write_text(JOBS.format(settings=settings))
    past = [{"run_at": datetime(year, 1, 1, tzinfo=timezone.utc)} for year in (1960, 2020)]
    with closing(outbox.connect()) as conn:
        ids = [
            enqueue_job(conn, "search", "reindex", request, unique_key="doc:42", schema=schema, **options)
            for request, options in enumerate([{}, {}, {"delay": -1}, {"delay": 3600}, *past])
        ]
        conn.commit()
        worker = start([sys.executable, "-m", "outbox_client", "worker", "jobs:app"], cwd=outbox.directory)
        worker.wait_until(lambda: get_job(conn, ids[0], schema=schema).finished_at)
        results = [get_job(conn, job_id, schema=schema).result for job_id in ids]
    assert results == [0] + [f"merged into {ids[0]}"] * 5
    assert worker.stop() == 0
    policies = dict(outbox.query("SELECT queue, job_policy FROM outbox_queues"))
    assert json.loads(policies["search"])["max_in_flight_per_key"] == 4
