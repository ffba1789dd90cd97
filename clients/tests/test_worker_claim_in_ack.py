"""The Python and TypeScript workers claim their next jobs in the request that acks the previous ones."""

import pytest

from mock_relay import LOST_RESPONSE
from scenarios import requeue, wait_for_requests, wait_until_done, wait_until_started


def requested_jobs(mock):
    """Returns the number of jobs that each report has requested."""
    return [claim["max"] if claim else 0 for claim in mock.report_claims]


def test_a_backlog_takes_one_request_per_job(mock, start_worker):
    # In Python, "show" runs on a thread and "succeed" on the event loop.
    for job_type in ["succeed", "show"] * 10:
        mock.add_job(job_type, headers={"tenant": "acme"})
    worker = start_worker(mock.url, name="mailer", lease=70)
    wait_for_requests(worker, mock, "claim", 2)
    assert [action for action, _ in mock.requests] == ["claim", *["ack"] * 20, "claim"]
    assert mock.report_claims == [{"queue": "mail", "max": 1, "worker": "mailer", "lease_seconds": 70}] * 20


def test_an_ack_claims_at_most_100_jobs(mock, start_worker):
    for _ in range(600):
        mock.add_job("succeed")
    worker = start_worker(mock.url, concurrency=300)
    wait_for_requests(worker, mock, "ack", 600)
    assert 0 < max(requested_jobs(mock)) <= 100
    assert mock.max_leases["mail"] <= 300


def test_only_acks_claim(mock, start_worker):
    for job_type in ["permanent", "snooze", "succeed"]:
        mock.add_job(job_type)
    wait_for_requests(start_worker(mock.url), mock, "ack")
    assert requested_jobs(mock) == [0, 0, 1]


def test_the_concurrency_is_kept_while_a_claim_is_in_progress(mock, start_worker, release):
    first, second = mock.add_job("work"), mock.add_job("work")
    worker = start_worker(mock.url, concurrency=3)
    wait_until_started(worker, first, second)
    mock.may_return_jobs.clear()
    delayed = mock.add_job("work")
    worker.wait_until(lambda: not mock.has_unclaimed_jobs())
    third, fourth, _ = (mock.add_job("work") for _ in range(3))
    release(first)
    wait_until_started(worker, third)
    mock.may_return_jobs.set()
    wait_until_started(worker, delayed)
    release(second)
    wait_until_started(worker, fourth)
    assert [claim["max"] for claim in mock.sent("claim")] == [3, 1]
    assert (requested_jobs(mock), mock.max_leases) == ([1, 1], {"mail": 3})


@pytest.mark.parametrize("endless_queue", ["mail", "reports"])
def test_two_queues_keep_their_own_slots_and_neither_starves(mock, start_worker, endless_queue):
    mock.endless_queue = endless_queue
    tokens = {
        f"{mock.add_job('succeed', queue=queue)}.1" for queue in ["mail", "reports"] for _ in range(100)
    }
    worker = start_worker(mock.url, second_queue="reports", concurrency=3)
    worker.wait_until(lambda: tokens <= {item["token"] for item in mock.sent("ack")})
    assert worker.stop() == 0
    assert mock.max_leases == {"mail": 3, "reports": 3}


@pytest.mark.parametrize("grace", [0, 600])
def test_a_shutdown_requeues_the_job_of_a_slow_ack(mock, start_worker, grace):
    mock.may_return_jobs_with_ack.clear()
    mock.responses["snooze"] = ["busy", "busy", "ok"]
    mock.add_job("succeed")
    job_id = mock.add_job("work")
    # The withdrawal of the second queue's claim shows that the shutdown has begun.
    worker = start_worker(mock.url, second_queue="reports", grace=grace)
    worker.wait_until(lambda: not mock.has_unclaimed_jobs() and len(mock.sent("claim")) == 2)
    worker.popen.terminate()
    worker.wait_until(lambda: mock.withdrawn_claims)
    mock.may_return_jobs_with_ack.set()
    assert worker.wait() == 0
    assert mock.sent("snooze") == [requeue(job_id)] * 3
    assert f"started {job_id}" not in worker.output


def test_the_ack_of_a_stopping_worker_claims_nothing(mock, start_worker, release):
    job_id = mock.add_job("work")
    worker = start_worker(mock.url, concurrency=2, grace=600)
    wait_until_started(worker, job_id)
    wait_for_requests(worker, mock, "claim", 2)
    worker.popen.terminate()
    worker.wait_until(lambda: mock.withdrawn_claims)
    release(job_id)
    assert worker.wait() == 0
    assert requested_jobs(mock) == [0]


def test_the_ack_of_a_paused_worker_claims_nothing(mock, start_worker, release):
    # The second job keeps the event loop blocked after the first has ended.
    first, _ = (mock.add_job("ignore_cancellation", lease_seconds=3600) for _ in range(2))
    mock.add_job("wait", lease_seconds=3)
    worker = start_worker(mock.url, concurrency=3)
    worker.wait_for("the event loop is blocked")
    wait_for_requests(worker, mock, "snooze")
    release(first)
    wait_for_requests(worker, mock, "ack")
    assert requested_jobs(mock) == [0, 0]


def test_a_pause_requeues_the_job_of_a_slow_ack(mock, start_worker):
    mock.may_return_jobs_with_ack.clear()
    mock.add_job("succeed")
    mock.add_job("ignore_cancellation")
    mock.add_job("wait", lease_seconds=3)
    job_id = mock.add_job("work", lease_seconds=3600)
    worker = start_worker(mock.url, concurrency=3)
    worker.wait_for("the event loop is blocked")
    mock.may_return_jobs_with_ack.set()
    worker.wait_until(lambda: requeue(job_id) in mock.sent("snooze"))
    assert f"started {job_id}" not in worker.output


@pytest.mark.parametrize("response", [LOST_RESPONSE, 503, "busy"], ids=["lost", "503", "busy"])
def test_a_repeated_ack_claims_nothing(mock, start_worker, response):
    # The second ack reuses a connection, on which Python repeats a request at once.
    mock.responses["ack"] = ["ok", response, "ok"]
    first, second, third = (f"{mock.add_job('succeed')}.1" for _ in range(3))
    acks = wait_for_requests(start_worker(mock.url), mock, "ack", 4)
    assert [item["token"] for item in acks] == [first, second, second, third]
    assert requested_jobs(mock) == [1, 1, 0, 1]


@pytest.mark.parametrize("is_ignored", [False, True], ids=["acks_return_jobs", "acks_return_none"])
def test_once_stops_only_after_an_ordinary_claim_is_empty(mock, start_worker, is_ignored):
    mock.ignores_claim_in_ack = is_ignored
    for _ in range(5):
        mock.add_job("succeed")
    assert start_worker(mock.url, once=True).wait() == 0
    assert (requested_jobs(mock), len(mock.sent("claim"))) == ([1] * 5, 6 if is_ignored else 2)


def test_a_surplus_suspect_from_an_ack_is_snoozed_before_another_ack_claims(mock, start_worker, release):
    mock.responses["snooze"] = ["busy"]
    suspect, ordinary = mock.add_job("work", lost_count=2), mock.add_job("work")
    mock.add_job("succeed")
    surplus = mock.add_job("work", lost_count=2)
    worker = start_worker(mock.url, concurrency=3)
    snooze = wait_for_requests(worker, mock, "snooze", 2)[0]
    assert snooze["token"] == f"{surplus}.1"
    assert snooze["delay_seconds"] >= 1
    release(ordinary)
    wait_for_requests(worker, mock, "ack", 2)
    assert sum(requested_jobs(mock)) == 1
    wait_until_started(worker, suspect)
    assert f"started {surplus}" not in worker.output


def test_a_suspect_passes_its_permit_to_the_job_from_its_ack(mock, start_worker):
    for _ in range(3):
        mock.add_job("succeed", lost_count=2)
    wait_for_requests(start_worker(mock.url), mock, "ack", 3)
    assert not mock.sent("snooze")


def test_a_job_from_an_ack_waits_for_the_renewal_of_an_ended_lease(mock, start_worker):
    mock.responses["heartbeat"] = ["busy"]
    mock.add_job("succeed")
    job_id = mock.add_job_with_due_heartbeat("work", remaining_lease=-1)
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "heartbeat", 2)
    assert f"started {job_id}" not in worker.output
    mock.responses["heartbeat"] = ["ok"]
    wait_until_started(worker, job_id)
    assert len(mock.sent("claim")) == 1


def test_a_real_relay_returns_exact_payloads_with_an_ack(outbox, serve):
    payload = '{"id": 9007199254740993}'
    jobs = [outbox.add_job(job_type, payload) for job_type in ["succeed", "copy"] * 3]
    wait_until_done(serve(outbox), outbox, *jobs)
    assert [text.replace(" ", "") for text in outbox.payloads("copies")] == [payload.replace(" ", "")] * 3
