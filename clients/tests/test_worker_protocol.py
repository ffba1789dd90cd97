"""Both workers against a scripted relay."""

import ssl
import subprocess
import time
from contextlib import closing

import pytest

from mock_relay import MockRelay
from servers import TOKEN


def requeue(job_id):
    return {"token": f"{job_id}.1", "delay_seconds": 0}


def wait_for_requests(worker, mock, action, count=1):
    worker.wait_until(lambda: len(mock.sent(action)) >= count)
    return mock.sent(action)


def test_the_options_and_the_fields_of_a_job_are_passed_on(mock, start_worker):
    mock.add_job("show", headers={"tenant": "acme"}, attempt=3, lost_count=1)
    worker = start_worker(mock.url, concurrency=150, name="mailer", lease=7)
    wait_for_requests(worker, mock, "ack")
    assert mock.sent("claim")[0] == {"worker": "mailer", "lease_seconds": 7, "max": 100, "wait_seconds": 30}
    assert "mail show User 42 acme 3 6 1\ncreated 1799139600.25\n" in worker.output


@pytest.mark.parametrize("handler", ["block", "wait"])
@pytest.mark.parametrize("response", ["cancelled", "lost", 503])
def test_a_job_without_a_lease_is_stopped_and_reported(mock, start_worker, handler, response):
    job_id = mock.add_job(handler, lease_seconds=1)
    worker = start_worker(mock.url)
    mock.responses["snooze"] = [response if response != 503 else "lost"]
    worker.wait_for("started")
    mock.responses["heartbeat"] = [response]
    assert wait_for_requests(worker, mock, "snooze") == [requeue(job_id)]
    assert f"cancelled {job_id}" in worker.output
    worker.wait_for({"cancelled": "an operator", "lost": "lease expired", 503: "no heartbeat"}[response])
    assert worker.stop() == 0
    assert not mock.sent("ack")


def test_a_job_is_not_started_if_its_lease_ended_before_the_response_arrived(mock, start_worker):
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "claim")
    time.sleep(1)
    expired = mock.add_job("show", headers={"tenant": "acme"}, lease_seconds=1, lease_offset_seconds=0)
    assert wait_for_requests(worker, mock, "snooze") == [requeue(expired)]
    assert "mail show" not in worker.output
    # A long wait for a job does not count against its lease.
    wait_for_requests(worker, mock, "claim", 2)
    time.sleep(2)
    mock.add_job("show", headers={"tenant": "acme"}, lease_seconds=2, lease_offset_seconds=2)
    wait_for_requests(worker, mock, "ack")


def test_busy_and_briefly_failing_heartbeats_do_not_stop_a_job(mock, start_worker, release):
    mock.responses = {"heartbeat": ["busy"] * 4 + [503, "ok"], "ack": ["busy", 503, "busy", "ok"]}
    job_id = mock.add_job("block", lease_seconds=3)
    worker = start_worker(mock.url)
    wait_for_requests(worker, mock, "heartbeat", 6)
    release(job_id)
    wait_for_requests(worker, mock, "ack", 4)
    assert worker.stop() == 0
    assert (len(mock.sent("ack")), mock.sent("snooze")) == (4, [])
    assert TOKEN not in worker.output


def test_a_job_that_ignores_its_timeout_fails_but_keeps_its_slot(mock, start_worker, release):
    job_id = mock.add_job("ignore_cancellation", lease_seconds=3)
    worker = start_worker(mock.url, timeout=2)
    assert wait_for_requests(worker, mock, "nack")[0]["error"] == "timed out after 2s"
    assert len(mock.sent("heartbeat")) > 2
    assert len(mock.sent("claim")) == 1
    release(job_id)
    wait_for_requests(worker, mock, "claim", 2)


def test_a_snooze_is_repeated_without_the_fields_that_an_older_relay_rejects(mock, start_worker):
    mock.responses["snooze"] = [503, 400, "ok"]
    plain = {"token": f"{mock.add_job('snooze', lost_count=1)}.1", "delay_seconds": 3600}
    worker = start_worker(mock.url)
    resetting = plain | {"reset_lost_count": True, "reason": "the mail server is down"}
    assert wait_for_requests(worker, mock, "snooze", 3) == [resetting, resetting, plain]
    assert worker.stop() == 0


def test_only_one_suspected_poison_job_runs_at_a_time(mock, start_worker, release):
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
    filler = mock.add_job("wait")
    worker.wait_for(f"started {filler}")
    # With every slot in use, the next claim follows the end of the first suspect.
    third = mock.add_job("wait", lost_count=3)
    release(first)
    worker.wait_for(f"started {third}")
    assert f"started {second}" not in worker.output


def test_a_shutdown_lets_running_jobs_finish_and_claims_no_more(mock, start_worker, release):
    job_id = mock.add_job("wait", lease_seconds=3)
    worker = start_worker(mock.url, grace=600)
    worker.wait_for("started")
    worker.popen.terminate()
    wait_for_requests(worker, mock, "heartbeat", len(mock.sent("heartbeat")) + 2)
    release(job_id)
    assert worker.wait() == 0
    assert (len(mock.sent("ack")), len(mock.sent("claim"))) == (1, 1)


def test_a_shutdown_fails_if_an_outcome_cannot_be_recorded(mock, start_worker):
    mock.responses["ack"] = [503]
    mock.add_job("succeed")
    worker = start_worker(mock.url, grace=0)
    wait_for_requests(worker, mock, "ack")
    assert worker.stop() == 1
    assert "cannot record all job outcomes" in worker.output


def test_a_rejected_outcome_stops_the_worker(mock, start_worker):
    mock.responses["ack"] = [401]
    mock.add_job("succeed")
    worker = start_worker(mock.url)
    assert worker.wait() == 1
    assert "HTTP 401" in worker.output


def test_an_ack_with_a_stale_token_discards_the_writes(mock, outbox, start_worker):
    mock.add_job("copy")
    worker = start_worker(mock.url, database=outbox)
    assert "outbox_lease_lost" in wait_for_requests(worker, mock, "nack")[0]["error"]
    assert outbox.count() == 0


def test_a_committed_ack_does_not_cancel_the_handler(mock, create_outbox, start_worker, release):
    outbox = create_outbox("sqlite")
    outbox.query("DROP VIEW outbox_ack")
    outbox.query("CREATE TABLE outbox_ack (token)")
    job_id = mock.add_job("copy_and_block", lease_seconds=3)
    worker = start_worker(mock.url, database=outbox)
    worker.wait_for("started")
    mock.responses = {"heartbeat": ["lost"], "nack": ["lost"]}
    wait_for_requests(worker, mock, "heartbeat", len(mock.sent("heartbeat")) + 2)
    release(job_id)
    wait_for_requests(worker, mock, "nack")
    assert "cancelled" not in worker.output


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


def test_https_needs_a_trusted_certificate(start_worker, tmp_path):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
    command += " -subj /CN=relay -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(command.split(), cwd=tmp_path, check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with closing(MockRelay(tls)) as mock:
        start_worker(mock.url).wait_for("signed certificate")
        assert mock.requests == []
        mock.add_job("succeed")
        trusted = dict.fromkeys(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], str(tmp_path / "cert"))
        worker = start_worker(mock.url, environment=trusted)
        wait_for_requests(worker, mock, "claim", 2)
        assert worker.stop() == 0
        assert len(mock.sent("ack")) == 1
