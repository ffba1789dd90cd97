"""Producers and workers of different releases share a database."""

import json
import os
import sys
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from deployment import Deployment
from payload_generator import describe
from stored_jobs import payloads

RELEASED = Path(__file__).with_name("released")

PROGRAM = """
import importlib, os, sys
from typing import Literal
from pydantic import BaseModel, Field
import outbox_client

action, currency, url = sys.argv[1:]
assert outbox_client.__file__.startswith(os.environ.get("PYTHONPATH", ""))
app = outbox_client.Outbox(database=url, engine=os.environ["OUTBOX_BIN"])

class Charge(BaseModel):
    cents: int
    currency: str = currency
    kind: Literal["card"] = "card"
    tags: list[str] = Field(default_factory=lambda: ["new"])

@app.job(queue="mail")
def charge(charges: list[Charge]):
    return [charges[0].currency, sorted(charges[0].model_fields_set)]

@app.job(queue="mail")
def purge(dry_run: bool | None = True):
    return [dry_run]

if action == "work":
    app.run(once=True)
else:
    driver = importlib.import_module("sqlite3" if url.startswith("sqlite") else "psycopg")
    with driver.connect(url.removeprefix("sqlite://")) as conn:
        charge.enqueue(conn, [Charge(cents=500)])
        purge.enqueue(conn, None)
        if action == "enqueue-with-omitted":
            purge.enqueue(conn)
"""


@pytest.mark.parametrize(("producer", "worker"), [("c840a1a1", "current"), ("current", "c840a1a1")])
@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
def test_jobs_run_across_releases_and_after_a_replay(engine, producer, worker, create_outbox, start):
    outbox = create_outbox(engine, schema=None)

    def run(release, action, currency):
        archive = RELEASED / f"python-{release}.zip"
        environment = os.environ | ({} if release == "current" else {"PYTHONPATH": str(archive)})
        command = [sys.executable, "-c", PROGRAM, action, currency, outbox.url]
        assert start(command, cwd=outbox.directory, env=environment).wait() == 0

    def results(job_type):
        rows = outbox.query("SELECT receipt FROM outbox_tasks WHERE event_type = ? ORDER BY seq", job_type)
        return [json.loads(receipt) for (receipt,) in rows]

    run("5e9f2d13", "enqueue", "USD")
    run("d180041f", "enqueue", "USD")
    run(producer, "enqueue-with-omitted", "USD")
    stored = outbox.payloads("mail")
    assert stored[2:4] == stored[4:6]
    whole, partial = ["USD", ["cents", "currency", "kind", "tags"]], ["EUR", ["cents", "kind", "tags"]]
    purges = [[None], [None], [None], [True]]

    run("d180041f", "work", "EUR")
    assert (results("charge"), results("purge")) == ([whole, partial, partial], purges)

    outbox.run("replay", "--queue", "mail", "--since", "1d", "--new-ids", "--yes")
    outbox.run("replay", "--queue", "mail", "--since", "1d", "--yes")
    run(worker, "work", "EUR")
    assert (results("charge"), results("purge")) == ([whole, partial, ["USD", ["cents"]]] * 2, purges * 2)


def test_the_rows_of_0_1_4_run_with_unchanged_payloads_and_are_still_what_is_stored(outbox):
    rows = json.loads((RELEASED / "python-477eae71-jobs.json").read_text("utf-8"))
    sent, later = payloads("USD"), payloads("EUR")
    assert rows.keys() == sent.keys()
    for name, (annotation, value) in sent.items():
        row = rows[name]["payload"], rows[name]["headers"]
        job_id = outbox.add_job("handle", row[0])
        outbox.query("UPDATE outbox_tasks SET headers = ? WHERE id = ?", row[1], job_id)
        with closing(outbox.connect()) as conn:
            new_id = Deployment(annotation, outbox.schema).job.enqueue(conn, value)
            assert describe(Deployment(later[name][0], outbox.schema).receive(conn)) == describe([value] * 2)
            conn.commit()
        assert outbox.row(new_id, "CAST(payload AS text)") == row[:1]


def test_a_waiting_job_runs_although_its_payload_would_be_refused(sqlite):
    @dataclass
    class Charge:
        cents: int

        def __post_init__(self):
            self.cents *= 100

    sqlite.add_job("handle", '{"cents":4200}')
    with closing(sqlite.connect()) as conn:
        assert [each.cents for each in Deployment(Charge).receive(conn)] == [420_000]
