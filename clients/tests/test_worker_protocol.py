"""The workers that use the worker API, with a scripted relay."""

import ssl
import subprocess
import time
from contextlib import closing

import pytest

from mock_relay import PROXY_404, MockRelay
from scenarios import HTTP_WORKERS, requeue, wait_for_requests, wait_until_started
from servers import TOKEN

# The lease, in seconds, of tests that wait for a whole lease. Two thirds of it remain at a heartbeat, so a
# stall of 5 seconds does not end it early.
MIN_LEASE = 9
MIN_REMAINING_LEASE = MIN_LEASE * 2 // 3


@pytest.fixture(params=HTTP_WORKERS)
def language(request):
    return request.param


def test_the_options_are_sent_with_a_claim(language, mock, start_worker):
    worker = start_worker(mock.url, concurrency=300, name="mailer", lease=7)
    claim = wait_for_requests(worker, mock, "claim")[0]
    max_jobs = 250 if language == "typescript" else 100
    assert claim == {"worker": "mailer", "lease_seconds": 7, "max": max_jobs, "wait_seconds": 30}


@pytest.mark.parametrize("language", ["typescript"])
def test_claims_shrink_to_100_jobs_if_the_relay_rejects_a_larger_one(mock, start_worker):
    mock.responses["claim"] = [400, "ok"]
    mock.add_job("succeed")
    worker = start_worker(mock.url, concurrency=300)
    claims = wait_for_requests(worker, mock, "claim", 3)
    assert [claim["max"] for claim in claims] == [250, 100, 100]
    assert worker.stop() == 0
    assert "400" not in worker.output
    mock.responses["claim"] = [400]
    worker = start_worker(mock.url, concurrency=300)
    assert worker.wait() == 1
    assert "HTTP 400" in worker.output


@pytest.mark.parametrize(("path", "prefix"), [("/", ""), ("/outbox", "/outbox"), ("/a%20b/c/", "/a%20b/c")])
def test_the_path_of_the_url_is_a_prefix(mock, start_worker, path, prefix):
    mock.add_job("succeed")
    wait_for_requests(start_worker(mock.url + path), mock, "ack")
    assert mock.paths == {f"{prefix}/v1/queues/mail/claim", f"{prefix}/v1/jobs/ack"}


@pytest.mark.parametrize("response", ["cancelled", "lost", 503])
def test_a_job_without_a_lease_is_stopped_and_reported(mock, start_worker, response):
    # Only the 503 needs the lease to end. In the other cases, an expiry would change the logged cause.
    is_outage = response == 503
    mock.responses = {
        "heartbeat": [503 if is_outage else "busy"],
        "snooze": ["lost" if is_outage else response],
    }
    remaining_lease = MIN_REMAINING_LEASE if is_outage else 40
    jobs = [mock.add_job_with_due_heartbeat(handler, remaining_lease) for handler in ["wait", "block"]]
    worker = start_worker(mock.url, concurrency=2)
    wait_until_started(worker, *jobs)
    mock.responses["heartbeat"] = [response]
    snoozes = wait_for_requests(worker, mock, "snooze", 2)
    for job_id in jobs:
        assert snoozes.count(requeue(job_id)) == 1
        assert f"cancelled {job_id}" in worker.output
    worker.wait_for({"cancelled": "an operator", "lost": "lease expired", 503: "no heartbeat"}[response])
    assert worker.stop() == 0
    assert not mock.sent("ack")


def test_a_job_is_not_started_if_its_lease_ended_before_the_response_arrived(mock, start_worker):
    mock.responses["heartbeat"] = ["lost"]
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "claim")
    time.sleep(1)
    before_second_claim = time.monotonic()
    mock.add_job("show", headers={"tenant": "acme"}, lease_seconds=1, lease_offset_seconds=0)
    wait_for_requests(worker, mock, "claim", 2)
    assert "mail show" not in worker.output
    # A long wait for a job does not count against its lease.
    time.sleep(MIN_LEASE)
    waited = time.monotonic() - before_second_claim
    mock.add_job("show", headers={"tenant": "acme"}, lease_seconds=MIN_LEASE, lease_offset_seconds=waited)
    wait_for_requests(worker, mock, "ack")


def test_a_job_whose_response_outlasts_its_lease_starts_if_the_lease_can_be_renewed(mock, start_worker):
    """Its next response could be as slow, so a requeue would repeat for ever."""
    mock.responses["heartbeat"] = ["busy"]
    job_id = mock.add_job_with_due_heartbeat("wait", remaining_lease=-1)
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "heartbeat", 2)
    assert "started" not in worker.output
    mock.responses["heartbeat"] = ["ok"]
    wait_until_started(worker, job_id)
    assert not mock.sent("snooze")


# Only an event loop can keep a claimed job waiting.
@pytest.mark.parametrize("language", ["python", "typescript"])
@pytest.mark.parametrize(("lease", "limit"), [(12, 4), (3, 2)])
def test_a_job_waits_for_a_third_of_its_lease_and_at_least_2_seconds(
    mock, start_worker, release, lease, limit
):
    blocking = mock.add_job("ignore_cancellation")
    worker = start_worker(mock.url, concurrency=3)
    wait_until_started(worker, blocking)
    patient = mock.add_job("wait", lease_seconds=3600)
    added_at = time.monotonic()
    impatient = mock.add_job("wait", lease_seconds=lease)
    assert wait_for_requests(worker, mock, "snooze") == [requeue(impatient)]
    assert time.monotonic() - added_at >= limit
    release(blocking)
    wait_until_started(worker, patient)
    assert f"started {impatient}" not in worker.output


def test_a_shutdown_requeues_the_job_of_a_slow_claim(mock, start_worker):
    mock.may_return_jobs.clear()
    job_id = mock.add_job("wait")
    worker = start_worker(mock.url, grace=0)
    worker.wait_until(lambda: not mock.has_unclaimed_jobs())
    worker.popen.terminate()
    time.sleep(3)
    mock.may_return_jobs.set()
    assert worker.wait() == 0
    assert mock.sent("snooze") == [requeue(job_id)]


def test_busy_and_briefly_failing_heartbeats_do_not_stop_a_job(mock, start_worker, release):
    # A busy heartbeat is repeated after a second, so the 503 comes after the end of the original lease.
    heartbeats = ["busy"] * (MIN_REMAINING_LEASE + 1) + [503, "ok"]
    mock.responses = {"heartbeat": list(heartbeats), "ack": ["busy", 503, "busy", "ok"]}
    job_id = mock.add_job_with_due_heartbeat("block", MIN_REMAINING_LEASE)
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "heartbeat", len(heartbeats))
    release(job_id)
    wait_for_requests(worker, mock, "ack", 4)
    assert worker.stop() == 0
    assert (len(mock.sent("ack")), mock.sent("snooze")) == (4, [])
    assert TOKEN not in worker.output


def test_a_job_that_ignores_its_timeout_fails_but_keeps_its_slot(mock, start_worker, release):
    job_id = mock.add_job("work", lease_seconds=MIN_LEASE)
    worker = start_worker(mock.url, concurrency=2, timeout=2)
    assert wait_for_requests(worker, mock, "nack")[0]["error"] == "timed out after 2s"
    # The first heartbeat is due after the timeout, so the lease was renewed for a cancelled handler.
    assert mock.sent("heartbeat")
    # The second job also ignores its timeout, so it keeps its slot however long the next steps take.
    second, third = (mock.add_job(job_type, lease_seconds=MIN_LEASE) for job_type in ["work", "wait"])
    wait_for_requests(worker, mock, "heartbeat", len(mock.sent("heartbeat")) + 1)
    wait_until_started(worker, second)
    assert f"started {third}" not in worker.output
    release(job_id)
    wait_until_started(worker, third)


def test_a_proxys_404_is_retried_once_the_relay_has_answered(mock, start_worker):
    mock.responses = {"claim": ["ok", PROXY_404, "ok"], "ack": [PROXY_404, PROXY_404, "ok"]}
    mock.add_job("succeed")
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "claim", 3)
    assert worker.stop() == 0
    assert len(mock.sent("ack")) == 3
    # Before that, the likely cause is a wrong URL.
    mock.responses["claim"] = [PROXY_404]
    worker = start_worker(mock.url)
    assert worker.wait() == 1
    assert "HTTP 404" in worker.output


def test_a_report_tries_only_one_dead_connection(mock, start_worker, release):
    # Slow reports of different kinds fill the worker's pool.
    mock.latency = 0.5
    for job_type in ["succeed", "permanent", "snooze"] * 3:
        mock.add_job(job_type)
    job_id = mock.add_job("wait", lease_seconds=600)
    worker = start_worker(mock.url, concurrency=10)
    worker.wait_until(lambda: len(mock.answered) == 9)
    wait_until_started(worker, job_id)
    mock.drop_connections()
    release(job_id)
    wait_for_requests(worker, mock, "ack", 4)
    assert mock.dropped.count("ack") <= 1


def test_a_handlers_snooze_has_its_reason_and_resets_the_lost_count(mock, start_worker):
    mock.responses["snooze"] = [503, "ok"]
    item = {"token": f"{mock.add_job('snooze', lost_count=1)}.1", "delay_seconds": 3600}
    worker = start_worker(mock.url)
    item |= {"reset_lost_count": True, "reason": "the mail server is down"}
    assert wait_for_requests(worker, mock, "snooze", 2) == [item, item]
    assert worker.stop() == 0


def test_surplus_suspects_are_snoozed_before_any_job_starts(mock, start_worker):
    first, second, ordinary = (mock.add_job("wait", lost_count=count) for count in [2, 2, 1])
    mock.responses["snooze"] = ["busy"]
    worker = start_worker(mock.url, concurrency=3)
    snooze = wait_for_requests(worker, mock, "snooze", 4)[0]
    assert snooze["token"].startswith(second)
    assert 1 <= snooze["delay_seconds"] <= 2
    assert "reset_lost_count" not in snooze
    assert "started" not in worker.output
    mock.responses["snooze"] = ["ok"]
    worker.wait_for(f"started {first}")
    worker.wait_for(f"started {ordinary}")
    assert f"started {second}" not in worker.output


def test_a_rejected_outcome_stops_the_worker(mock, start_worker):
    mock.responses["ack"] = [401]
    mock.add_job("succeed")
    worker = start_worker(mock.url)
    assert worker.wait() == 1
    assert "HTTP 401" in worker.output


def test_the_token_is_not_logged_or_sent_to_a_proxy_or_redirect_target(mock, start_worker):
    with closing(MockRelay()) as other:
        other.responses["claim"] = [400]
        mock.responses["claim"], mock.location = [503, 307], f"{other.url}/v1/queues/mail/claim"
        proxies = dict.fromkeys(["http_proxy", "HTTP_PROXY", "all_proxy"], other.url)
        environment = proxies | {"no_proxy": "", "NO_PROXY": "", "NODE_USE_ENV_PROXY": "1"}
        worker = start_worker(mock.url, environment=environment)
        assert worker.wait() == 1
        assert other.requests == []
    assert "cannot claim jobs; retrying" in worker.output
    assert "HTTP 307 (rejected Bearer [token])" in worker.output
    assert TOKEN not in worker.output


def test_https_verifies_the_certificate(language, start_worker, tmp_path):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
    command += " -subj /CN=relay -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(command.split(), cwd=tmp_path, check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with closing(MockRelay(tls)) as mock:
        rejections = {"go": "signed by unknown authority", "java": "valid certification path"}
        start_worker(mock.url).wait_for(rejections.get(language, "signed certificate"))
        assert mock.requests == []
        mock.add_job("succeed")
        trusted = dict.fromkeys(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], str(tmp_path / "cert"))
        worker = start_worker(mock.url, environment=trusted)
        wait_for_requests(worker, mock, "claim", 2)
        assert worker.stop() == 0
        assert len(mock.sent("ack")) == 1
