"""Unique jobs, and the limit per key."""

import asyncio
import json
import os
import sys
from contextlib import closing
from datetime import UTC, datetime

import psycopg
import pytest
from pydantic import BaseModel

from outbox_client import Outbox, Permanent, Snooze, enqueue, enqueue_job, get_job, get_job_async, testing

WEEK = 7 * 24 * 3600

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
        for request in ["replaced", "first"]:
            reindex.enqueue(conn, request, unique_key=1)
        reindex.enqueue(conn, "other key", unique_key=2)
        ran = [job.payload for job in testing.drain(app, conn, delayed=True)]
        assert ran == ["snoozed", "first", "other key", "during the run"]


def test_in_drain_a_waiting_retry_takes_the_payload_of_a_later_run(outbox):
    app = Outbox(schema=outbox.schema)
    divide = app.job(queue="search", type="divide")(lambda number: 6 // number)
    with closing(outbox.connect()) as conn:
        for number in [0, 2]:
            divide.enqueue(conn, number, unique_key=1)
            testing.drain(app, conn, raise_errors=False)
        assert [(job.attempts, job.result) for job in testing.drain(app, conn, delayed=True)] == [(2, 3)]


class Price(BaseModel):
    cents: int = 0
    currency: str = "EUR"


@pytest.mark.parametrize("runner", ["engine", "drain"])
def test_the_newest_payload_runs_with_its_headers_and_next_weeks_job_waits(outbox, runner):
    app, runs = Outbox(database=outbox.url, schema=outbox.schema, engine=os.environ["OUTBOX_BIN"]), []

    @app.job(queue="search")
    def update(price: Price, job):
        runs.append((job.id, job.max_attempts, price.model_dump(exclude_unset=True), job.headers))

    with closing(outbox.connect()) as conn:
        earlier = update.enqueue(conn, Price(cents=1), unique_key=7, delay=WEEK)
        first = update.enqueue(conn, Price(cents=2), unique_key=7, headers={"a": "1"}, max_retries=1)
        update.enqueue(conn, Price(currency="USD"), unique_key=7, headers={"b": "2"}, max_retries=9)
        later = update.enqueue(conn, Price(cents=4), unique_key=7, delay=WEEK)
        conn.commit()
        before = {job.id: job for job in testing.enqueued(conn, schema=outbox.schema)}
        if runner == "drain":
            testing.drain(app, conn)
        else:
            app.run(once=True)
        waiting = testing.enqueued(conn, schema=outbox.schema)
    assert runs == [(first, 2, {"currency": "USD"}, {"b": "2"})]
    assert [(job.id, job.payload, job.headers, job.run_at) for job in waiting] == [
        (earlier, {"currency": "USD"}, {"b": "2"}, before[earlier].run_at),
        (later, {"cents": 4}, {}, before[later].run_at),
    ]


def test_a_merged_job_reports_the_run_that_absorbed_it(outbox):
    app, schema, states = Outbox(schema=outbox.schema), outbox.schema, []

    @app.job(queue="search")
    def export(how: str):
        states.append(get_job(conn, requests[how][1], schema=schema).state)
        if how != "succeed":
            raise {"permanent": Permanent("no"), "retry": KeyError(1)}[how]
        return {"rows": 3}

    def run_of(job):
        return job.state, job.attempts, job.error, job.result, job.run_at, job.finished_at

    async def read_async(job_id):
        async with await psycopg.AsyncConnection.connect(outbox.url) as async_conn:
            return await get_job_async(async_conn, job_id, schema=schema)

    with closing(outbox.connect()) as conn:
        requests = {
            how: [export.enqueue(conn, how, unique_key=how, max_retries=limit) for limit in (1, 2)]
            for how in ["succeed", "permanent", "retry"]
        }
        ran = testing.drain(app, conn, raise_errors=False)
        conn.commit()
        assert "completed" not in states
        assert [job.state for job in ran] == ["completed", "failed", "retrying"]
        for job, (_, merged_id) in zip(ran, requests.values(), strict=True):
            merged = get_job(conn, merged_id, schema=schema)
            assert (merged.id, merged.max_retries, run_of(merged)) == (merged_id, 2, run_of(job))
            assert not outbox.is_postgres or asyncio.run(read_async(merged_id)) == merged

        outbox.query("DELETE FROM outbox_tasks WHERE id = ?", ran[0].id)
        assert get_job(conn, requests["succeed"][1], schema=schema) is None


def test_only_a_unique_job_can_count_as_merged(sqlite):
    job_id, other_id = sqlite.add_job("command"), sqlite.add_job("command")
    receipt = f"merged into {other_id}"
    sqlite.query("UPDATE outbox_tasks SET status = 'PUBLISHED', receipt = ? WHERE id = ?", receipt, job_id)
    with closing(sqlite.connect()) as conn:
        assert get_job(conn, job_id).result == receipt


def test_a_worker_runs_a_burst_once_and_stores_the_limit_per_key(outbox, start):
    schema = outbox.schema
    settings = {"database": outbox.url, "engine": os.environ["OUTBOX_BIN"], "schema": schema}
    (outbox.directory / "jobs.py").write_text(JOBS.format(settings=settings))
    past = [{"run_at": datetime(year, 1, 1, tzinfo=UTC)} for year in (1960, 2020)]
    with closing(outbox.connect()) as conn:
        ids = [
            enqueue_job(conn, "search", "reindex", request, unique_key="doc:42", schema=schema, **options)
            for request, options in enumerate([{}, {}, {"delay": -1}, *past])
        ]
        conn.commit()
        worker = start([sys.executable, "-m", "outbox_client", "worker", "jobs:app"], cwd=outbox.directory)
        worker.wait_until(lambda: get_job(conn, ids[0], schema=schema).finished_at)
        results = [get_job(conn, job_id, schema=schema).result for job_id in ids]
    assert results == [4] * 5
    assert outbox.query("SELECT count(*) FROM outbox_tasks WHERE receipt LIKE ?", "merged%") == [(4,)]
    assert worker.stop() == 0
    policies = dict(outbox.query("SELECT queue, job_policy FROM outbox_queues"))
    assert json.loads(policies["search"])["max_in_flight_per_key"] == 4
