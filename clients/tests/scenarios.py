"""The steps and checks that the worker tests share."""

import pytest

# These workers give each job a goroutine or thread, so no handler can keep another one from starting.
THREADED_WORKERS = ["go", "java"]
# The workers that use the worker API. The Rust worker connects to the database.
HTTP_WORKERS = ["python", "typescript", *THREADED_WORKERS]

# Replaces the fixture `language`, which covers only Python and TypeScript.
all_workers = pytest.mark.parametrize("language", [*HTTP_WORKERS, "rust"])

# The lease, in seconds, of tests that wait for heartbeats. A worker sends one after a third of the lease, so
# the lease survives if a loaded machine stalls the worker or the relay for up to 8 seconds.
SHORT_LEASE = 12


def requeue(job_id):
    """Returns the item with which a worker requeues a job of the scripted relay."""
    return {"token": f"{job_id}.1", "delay_seconds": 0}


def wait_for_requests(worker, mock, action, count=1):
    worker.wait_until(lambda: len(mock.sent(action)) >= count)
    return mock.sent(action)


def wait_until_started(worker, *job_ids):
    for job_id in job_ids:
        worker.wait_for(f"started {job_id}")


def wait_until_done(worker, outbox, *job_ids):
    """Also checks that no attempt has failed and no lease has expired."""
    for job_id in job_ids:
        worker.wait_until(
            lambda job_id=job_id: outbox.row(job_id, "status = 'PUBLISHED' OR retry_count > 0")[0]
        )
        row = outbox.row(job_id, "status, retry_count, lost_count, last_error")
        assert row[:3] == ("PUBLISHED", 0, 0), row


def wait_for_error(worker, outbox, job_id):
    has_error = "CASE WHEN status <> 'PROCESSING' THEN last_error END"
    return worker.wait_until(lambda: outbox.row(job_id, has_error)[0])


def wait_for_heartbeats(worker, outbox, job_id, count=2):
    """Lets time pass for a worker, for example until it has certainly handled a signal."""
    lease_ends = set()

    def has_been_renewed():
        lease_ends.update(outbox.query("SELECT lease_until FROM outbox_claims WHERE job_id = ?", job_id))
        return len(lease_ends) > count

    worker.wait_until(has_been_renewed)


def is_requeued(outbox, job_id):
    return outbox.row(job_id, "status, retry_count, lost_count") == ("PENDING", 0, 0)
