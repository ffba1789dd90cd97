"""What `get_job` reports as the result of a job that a worker or `drain` has run."""

import os
from contextlib import closing
from dataclasses import asdict
from decimal import Decimal

import pytest

from outbox_client import Outbox, get_job, testing

# With its quotes, this has exactly 64 KiB.
LARGEST = "é" * 32767
RESULTS = {
    "none": None,
    "converted": {"total": Decimal("1.50")},
    "largest": LARGEST,
    "lookalike": "result not stored: this is a value",
    "too large": LARGEST + "x",
    "not JSON": {"s3cret": object()},
}


@pytest.mark.parametrize("way", ["return", "ack"])
@pytest.mark.parametrize("runner", ["engine", "drain"])
def test_a_result_is_read_whole_or_raises(outbox, runner, way):
    app = Outbox(database=outbox.url, schema=outbox.schema, engine=os.environ["OUTBOX_BIN"])

    @app.job(queue="mail")
    def report(name: str, job):
        if way == "ack":
            with closing(outbox.connect()) as own, own:
                job.ack(conn if runner == "drain" else own, result=RESULTS[name])
            return "ignored"
        return RESULTS[name]

    with closing(outbox.connect()) as conn:
        job_ids = report.enqueue_many(conn, list(RESULTS))
        conn.commit()
        if runner == "drain":
            testing.drain(app, conn)
        else:
            app.run(once=True)
        jobs = [get_job(conn, job_id, schema=outbox.schema) for job_id in job_ids]

    assert {(job.state, job.attempts) for job in jobs} == {("completed", 1)}
    *stored, too_large, not_json = jobs
    assert [job.result for job in stored] == [None, {"total": "1.50"}, LARGEST, RESULTS["lookalike"]]
    assert asdict(stored[1])["result"] == {"total": "1.50"}
    for job, cause in [(too_large, "it has 65537 bytes"), (not_json, "TypeError while encoding a dict")]:
        with pytest.raises(ValueError, match=f"its result was not stored: {cause}") as raised:
            _ = job.result
        assert "s3cret" not in str(raised.value)
        assert job.id in repr(job)
