"""`drain` reimplements retries, results and merging, so the same jobs must end as they do with an engine."""

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from outbox_client import enqueue_job, get_job, testing
from processes import TIMEOUT

POLICY = {"max_retries": 1, "retry": {"initial": "1h", "max": "1h"}}

HOUR = 3600

# The jobs to enqueue before each round, as (type, payload, options). Only the second runs delayed jobs.
ROUNDS = [
    [
        *(("act", action, {}) for action in ["succeed", "return nothing", "return too much", "snooze"]),
        ("act", "succeed", {"max_retries": 7}),
        ("act", "earlier and delayed", {"unique_key": "a", "delay": HOUR}),
        *(("act", f"duplicate {n}", {"unique_key": "a", "headers": {f"x-{n}": "y"}}) for n in range(3)),
        ("act", "later and delayed", {"unique_key": "a", "delay": HOUR}),
        ("act", "another key", {"unique_key": "b"}),
        ("other", "another type", {"unique_key": "a"}),
        ("act", "snooze", {"unique_key": "snoozed"}),
        *(("act", f"burst {number}", {"unique_key": "burst", "delay": HOUR}) for number in range(2)),
    ],
    [("act", "after the run", {"unique_key": "b"})],
]
# The positions of the first delayed job of each key.
FIRST_DELAYED = [5, 13]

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

    def describe(job_id, job_ids):
        job = get_job(conn, job_id, schema=schema)
        [receipt] = outbox.row(job_id, "receipt")
        if receipt and receipt.startswith("merged into "):
            receipt = f"merged into job {job_ids.index(receipt.removeprefix('merged into '))}"
        return job.payload, job.headers, job.state, job.attempts, job.error, receipt

    def states_after_each_round(mode):
        job_ids = []
        for jobs, failures in zip(ROUNDS, FAILURES, strict=True):
            delayed = bool(job_ids)
            if mode == "engine" and delayed:
                outbox.run("retry-now", "--queue", "mail", "--yes")
                # That command leaves snoozed jobs alone.
                outbox.query(
                    "UPDATE outbox_tasks SET available_at = created_at WHERE last_error LIKE ?", "snoozed%"
                )
            if delayed:
                # Only the first job of each key becomes due, so its duplicates are merged by their delay.
                hour = "interval '1 hour'" if outbox.is_postgres else HOUR * 1000
                for index in FIRST_DELAYED:
                    outbox.query(
                        f"UPDATE outbox_tasks SET created_at = created_at - {hour}, "
                        f"updated_at = updated_at - {hour}, "
                        f"available_at = available_at - {hour} WHERE id = ?",
                        job_ids[index],
                    )
            for job_type, payload, options in jobs + failures * (language == "python"):
                job_ids.append(enqueue_job(conn, "mail", job_type, payload, schema=schema, **options))
                conn.commit()
            settings = json.dumps([mode, outbox.url, schema, POLICY, delayed])
            subprocess.run([*program, settings], check=True, timeout=TIMEOUT)
            yield [describe(job_id, job_ids) for job_id in job_ids]
            conn.commit()

    with closing(outbox.connect()) as conn:
        drained = list(states_after_each_round("drain"))
        testing.reset(conn, schema=schema)
        assert drained == list(states_after_each_round("engine"))
    assert [(payload, state, receipt) for payload, _, state, _, _, receipt in drained[0][5:10]] == [
        ("duplicate 2", "waiting", None),
        ("duplicate 2", "completed", '["duplicate 2",1,2]'),
        ("duplicate 1", "completed", "merged into job 6"),
        ("duplicate 2", "completed", "merged into job 6"),
        ("later and delayed", "waiting", None),
    ]
    assert [drained[1][index][-1] for index in FIRST_DELAYED] == [
        '["later and delayed",1,2]',
        '["burst 1",1,2]',
    ]
