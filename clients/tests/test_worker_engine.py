"""The Python and TypeScript workers with `database`, which start `outbox engine` themselves."""

import json
import os
import signal
import time
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, build_opener

import pytest

from processes import engine_of, free_port, freeze, is_running, wait_until
from scenarios import SHORT_LEASE, wait_for_heartbeats, wait_until_done, wait_until_started


@pytest.fixture
def scripted_engine(mock, tmp_path):
    """An engine whose worker API is the mock relay. Told to stop, it creates a file but keeps running."""
    path = tmp_path / "engine"
    greeting = f'{{"protocol": 1, "url": "{mock.url}"}}'
    path.write_text(f"#!/bin/sh\nread _\necho '{greeting}'\nread _\n: >stopping\nexec sleep 120\n")
    path.chmod(0o755)
    return str(path)


def kill_engine(worker, outbox):
    """Waits until the sessions of the killed engine have ended. Its replacement may already have others."""
    engine = engine_of(worker)
    freeze(engine)
    sessions = outbox.sessions()
    os.kill(engine, signal.SIGKILL)
    wait_until(lambda: not sessions & outbox.sessions())


def test_a_slow_but_healthy_engine_is_not_restarted(mock, scripted_engine, sqlite, start_worker):
    mock.probe_latency = 3.5
    worker = start_worker(None, database=sqlite, engine=scripted_engine)
    worker.wait_until(lambda: mock.sent("claim"))
    engine = engine_of(worker)
    worker.wait_until(lambda: mock.finished_probes >= 3)
    assert is_running(engine)
    assert "restarting" not in worker.output
    worker.kill()
    os.kill(engine, signal.SIGKILL)


def test_a_stopping_engine_is_killed_only_at_the_shutdown_deadline(
    mock, scripted_engine, sqlite, start_worker, tmp_path
):
    worker = start_worker(None, database=sqlite, engine=scripted_engine, grace=600)
    worker.wait_until(lambda: mock.sent("claim"))
    engine, signalled_at = engine_of(worker), time.monotonic()
    worker.popen.terminate()
    worker.wait_until((tmp_path / "stopping").exists)
    mock.probe_latency = None
    wait_until(lambda: not is_running(engine))
    assert time.monotonic() - signalled_at >= 20
    assert worker.wait() == 0


def test_jobs_complete_once_although_the_engine_is_killed(outbox, start_worker, release):
    finished, running = outbox.add_job("wait"), outbox.add_job("wait")
    worker = start_worker(None, database=outbox, concurrency=3)
    wait_until_started(worker, finished, running)
    kill_engine(worker, outbox)
    release(finished)
    wait_until_done(worker, outbox, finished)
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    release(running)
    wait_until_done(worker, outbox, running)
    assert [worker.output.count(f"started {job_id}") for job_id in [finished, running]] == [1, 1]
    assert worker.stop() == 0


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_signal_to_every_process_loses_no_outcome(sqlite, start_worker, release, stop_signal):
    job_id = sqlite.add_job("wait")
    worker = start_worker(None, database=sqlite, lease=SHORT_LEASE, grace=600)
    wait_until_started(worker, job_id)
    engine = engine_of(worker)
    os.kill(engine, stop_signal)
    worker.popen.send_signal(stop_signal)
    wait_for_heartbeats(worker, sqlite, job_id, count=1)
    assert engine_of(worker) == engine
    release(job_id)
    assert worker.wait() == 0
    wait_until_done(worker, sqlite, job_id)
    assert not is_running(engine)


def test_a_killed_worker_leaves_no_child(sqlite, start_worker):
    job_id = sqlite.add_job("wait")
    worker = start_worker(None, database=sqlite)
    wait_until_started(worker, job_id)
    engine = engine_of(worker)
    worker.kill()
    wait_until(lambda: not is_running(engine))


@pytest.mark.parametrize("config", [{}, {"queues": {"mail": {"workers": True}}}], ids=["undeclared", "bare"])
def test_the_stored_policy_and_rate_limit_are_kept(sqlite, start_worker, config):
    settings = ["--set=queues.mail.max_retries=0", "--set=queues.mail.rate_limit=1/h"]
    sqlite.run("work", "mail", "--once", *settings, "--", "true")
    failing, limited = sqlite.add_job("fail_with_cause"), sqlite.add_job("succeed")
    worker = start_worker(None, database=sqlite, concurrency=2, config=config)
    worker.wait_until(lambda: sqlite.row(failing, "retry_count") == (1,))
    assert worker.stop() == 0
    assert [sqlite.row(job_id, "status")[0] for job_id in [failing, limited]] == ["FAILED", "PENDING"]


def test_an_engine_appears_as_its_worker_also_after_a_restart(outbox, start_worker, language):
    failing, worker = outbox.add_job("permanent"), start_worker(None, database=outbox)
    worker.wait_until(lambda: outbox.row(failing, "status") == ("FAILED",))
    kill_engine(worker, outbox)
    worker.wait_for("restarting")
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    [listed] = worker.wait_until(lambda: json.loads(outbox.run("workers", "--format=json")))
    [attempt] = json.loads(outbox.run("show", failing, "--format=json"))["tries"]
    assert listed["worker"].endswith(f"-{worker.popen.pid}")
    assert outbox.query("SELECT relay FROM outbox_relays") == [(listed["worker"],)] == [(attempt["worker"],)]
    assert listed["language"] == {"python": "Python", "typescript": "Node"}[language]


def test_missing_tables_stop_the_worker_with_the_fix(outbox, start_worker, tmp_path):
    if outbox.is_postgres:
        outbox.schema = "public"
    else:
        (tmp_path / "empty.db").touch()
        outbox.url = f"sqlite://{tmp_path}/empty.db"
    worker = start_worker(None, database=outbox)
    assert worker.wait() == 1
    assert all(text in worker.output for text in ["WorkerError", "tables", "migrate"])


def test_the_option_metrics_serves_metrics_and_health_checks(sqlite, start_worker):
    address, job_id = f"127.0.0.1:{free_port()}", sqlite.add_job("succeed")
    worker = start_worker(None, database=sqlite, metrics=address)
    wait_until_done(worker, sqlite, job_id)

    def get(path):
        with build_opener(ProxyHandler({})).open(f"http://{address}{path}") as response:
            return response.read().decode()

    assert get("/livez")
    worker.wait_until(lambda: 'queue="mail"' in get("/metrics"))


def test_a_url_with_credentials_but_no_host_reaches_the_socket(create_outbox, start_worker):
    outbox = create_outbox("postgres")
    [(directory,)], url = outbox.query("SHOW unix_socket_directories"), urlsplit(outbox.url)
    outbox.url = f"postgresql://postgres:a+b@:{url.port}{url.path}?host={directory}"
    wait_until_done(start_worker(None, database=outbox), outbox, outbox.add_job("succeed"))


def test_once_recovers_the_job_of_a_crashed_worker(sqlite, start_worker, release):
    job_id = sqlite.add_job("wait")
    crashed = start_worker(None, database=sqlite)
    wait_until_started(crashed, job_id)
    engine = engine_of(crashed)
    crashed.kill()
    wait_until(lambda: not is_running(engine))
    sqlite.query("UPDATE outbox_claims SET lease_until = 1")
    release(job_id)
    assert start_worker(None, database=sqlite, once=True).wait() == 0
    assert sqlite.row(job_id, "status, lost_count") == ("PUBLISHED", 1)


def test_the_log_explains_an_error_after_a_committed_ack(sqlite, start_worker):
    job_id, worker = sqlite.add_job("copy_and_fail"), start_worker(None, database=sqlite)
    worker.wait_for("the job is completed anyway")
    wait_until_done(worker, sqlite, job_id)
