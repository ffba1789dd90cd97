"""`drain` reimplements retries, results and merging, so the same jobs must end as they do with an engine."""

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from outbox_client import enqueue_job, get_job, testing
from processes import TIMEOUT

POLICY = {"max_retries": 1, "retry": {"initial": "1h", "max": "1h"}}

# The jobs to enqueue before each round, as (type, payload, options).
ROUNDS = [
    [
        *(("act", action, {}) for action in ["succeed", "return nothing", "return too much", "snooze"]),
        ("act", "succeed", {"max_retries": 7}),
        *(("act", f"duplicate {number}", {"unique_key": "a"}) for number in range(2)),
        ("act", "delayed duplicate", {"unique_key": "a", "delay": 3600}),
        ("act", "another key", {"unique_key": "b"}),
        ("other", "another type", {"unique_key": "a"}),
        ("act", "snooze", {"unique_key": "snoozed"}),
    ],
    [("act", "after the run", {"unique_key": "a"})],
]

# TypeScript's drain rejects with a handler's error instead of recording it.
FAILURES = [
    [
        *(("act", action, {}) for action in ["fail", "fail once", "permanent"]),
        *(("act", "fail", {"max_retries": limit}) for limit in [0, 2]),
        *(("act", "fail once", {"unique_key": "retried"}) for _ in range(2)),
    ],
    [("act", "during the backoff", {"unique_key": "retried"})],
]


def test_drain_and_the_engine_leave_the_same_states(outbox, language, node_app):
    program = [sys.executable, Path(__file__).with_name("drain_or_run.py")]
    if language == "typescript":
        program = ["node", node_app / "tests/drain-or-run.js"]
    schema = outbox.schema

    def describe(job, job_ids):
        result = job.result
        if isinstance(result, str):
            result = f"merged into job {job_ids.index(result.removeprefix('merged into '))}"
        return job.payload, job.state, job.attempts, job.error, result

    def states_after_each_round(mode, conn):
        job_ids = []
        for jobs, failures in zip(ROUNDS, FAILURES, strict=True):
            if mode == "engine" and job_ids:
                outbox.run("retry-now", "--queue", "mail", "--yes")
                # That command leaves snoozed jobs alone.
                outbox.query(
                    "UPDATE outbox_tasks SET available_at = created_at WHERE last_error LIKE ?", "snoozed%"
                )
            for job_type, payload, options in jobs + failures * (language == "python"):
                job_ids.append(enqueue_job(conn, "mail", job_type, payload, schema=schema, **options))
            conn.commit()
            subprocess.run(
                [*program, json.dumps([mode, outbox.url, schema, POLICY])], check=True, timeout=TIMEOUT
            )
            yield [describe(get_job(conn, job_id, schema=schema), job_ids) for job_id in job_ids]
            conn.commit()

    with closing(outbox.connect()) as conn:
        drained = list(states_after_each_round("drain", conn))
        testing.reset(conn, schema=schema)
        assert drained == list(states_after_each_round("engine", conn))
    assert ("duplicate 1", "completed", 1, None, "merged into job 5") in drained[0]
