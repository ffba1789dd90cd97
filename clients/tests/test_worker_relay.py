"""The workers that use the worker API, with a shared relay."""

import pytest

from processes import wait_until
from scenarios import HTTP_WORKERS, SHORT_LEASE, wait_for_heartbeats, wait_until_done, wait_until_started
from servers import TOKEN

pytestmark = pytest.mark.parametrize("language", HTTP_WORKERS)


def test_an_outcome_survives_a_relay_restart(outbox, start_worker, release):
    relay = outbox.start_relay()
    finished, running = outbox.add_job("wait"), outbox.add_job("wait")
    worker = start_worker(outbox.api, concurrency=3, lease=600)
    wait_until_started(worker, finished, running)
    relay.kill()
    wait_until(lambda: not outbox.sessions())
    release(finished)
    worker.wait_for("cannot record a job's outcome; retrying")
    outbox.start_relay()
    wait_until_done(worker, outbox, finished)
    release(running)
    wait_until_done(worker, outbox, running)
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    assert [worker.output.count(f"started {job_id}") for job_id in [finished, running]] == [1, 1]
    assert worker.stop() == 0


def test_stopping_the_relay_and_its_worker_together_loses_no_outcome(sqlite, start_worker, release):
    # On a loaded machine, the heartbeat and the ack can take longer than the default of 10 seconds.
    with open(sqlite.directory / "outbox.toml", "a") as config:
        config.write('relay.shutdown_grace = "10m"\n')
    relay = sqlite.start_relay()
    job_id = sqlite.add_job("wait")
    worker = start_worker(sqlite.api, lease=SHORT_LEASE, grace=600)
    wait_until_started(worker, job_id)
    relay.popen.terminate()
    worker.popen.terminate()
    wait_for_heartbeats(worker, sqlite, job_id, count=1)
    release(job_id)
    assert (worker.wait(), relay.wait()) == (0, 0)
    wait_until_done(worker, sqlite, job_id)


def test_a_wrong_token_or_queue_stops_the_worker(sqlite, start_worker):
    sqlite.start_relay()
    for options, messages in [
        ({"token": f"wrong-{TOKEN}"}, ["HTTP 401", "token_file"]),
        ({"queue": "a/b?é"}, ["HTTP 404", "a/b?é", "workers = true"]),
    ]:
        worker = start_worker(sqlite.api, **options)
        assert worker.wait() == 1
        assert all(message in worker.output for message in ["WorkerError", *messages])
        assert TOKEN not in worker.output
