"""Workers without their database or relay. The cases share one test, because each waits for 45 seconds."""

import socket
import time
from contextlib import closing
from types import SimpleNamespace

import psycopg

from django_project import Project
from mock_relay import MockRelay
from processes import free_port
from scenarios import wait_for_requests, wait_until_started


def test_only_a_worker_with_once_gives_up(
    create_outbox, postgres, start_worker, start, release, language, tmp_path, final_cleanups
):
    def start_engine(url, once=True):
        return start_worker(None, database=SimpleNamespace(url=url, schema=None), once=once)

    def allow_connections(outbox, is_allowed):
        with psycopg.connect(f"{postgres}/postgres", autocommit=True) as conn:
            conn.execute(f"ALTER DATABASE {outbox.url.rsplit('/', 1)[1]} ALLOW_CONNECTIONS {is_allowed}")

    relay, rejecting = (final_cleanups.enter_context(closing(MockRelay())) for _ in range(2))
    silent = final_cleanups.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    closed = f"127.0.0.1:{free_port()}"

    # These start first, so their outages are the longest.
    long_job = relay.add_job("wait", lease_seconds=3600)
    relay.responses["claim"] = ["ok", 503]
    busy = start_worker(relay.url, once=True, concurrency=2)
    wait_for_requests(busy, relay, "claim", 2)
    waiting = [start_engine(f"postgres://{closed}/app", once=False), start_worker(f"http://{closed}")]
    for worker in waiting:
        worker.wait_until(lambda worker=worker: "refused" in worker.output.lower())

    # The rate limit keeps this worker from finishing before it loses its database.
    outbox = create_outbox("postgres")
    first, _ = outbox.add_job("wait"), outbox.add_job("succeed")
    allow_connections(outbox, False)
    config = {"queues": {"mail": {"workers": True, "rate_limit": "1/h"}}}
    late = start_worker(None, database=outbox, once=True, config=config)
    late.wait_for("database is unavailable; waiting for it")
    allow_connections(outbox, True)
    wait_until_started(late, first)
    release(first)
    late.wait_until(lambda: outbox.row(first, "status") == ("PUBLISHED",))
    allow_connections(outbox, False)

    started_at = time.monotonic()
    rejecting.add_job("succeed")
    rejecting.responses["ack"] = [503]
    unrecorded = start_worker(rejecting.url, once=True, concurrency=1)
    causes = {
        start_engine(f"{postgres}/misspelt"): '"misspelt" does not exist',
        start_engine(f"postgres://127.0.0.1:{silent}/app"): "gave up after 45 seconds",
        start_worker(f"http://{closed}", once=True): "refused",
        late: "database unavailable",
        unrecorded: "ack returned http 503",
    }
    if language == "python":
        project = Project(tmp_path, start, postgres)
        project.environment["PGPORT"] = str(silent)
        causes[project.start_worker("--once")] = "the server does not respond"

    def has_given_up():
        # A session that was still starting appears only later.
        for (session,) in outbox.sessions():
            outbox.query("SELECT pg_terminate_backend(?)", session)
        return "45 seconds" in unrecorded.output

    unrecorded.wait_until(has_given_up)
    assert time.monotonic() - started_at >= 45
    rejecting.responses["ack"] = ["ok"]
    for worker, cause in causes.items():
        assert worker.wait() == 1
        assert cause in worker.output.replace("CommandError", "WorkerError").split("WorkerError: ")[1].lower()

    relay.responses["claim"] = ["ok"]
    wait_for_requests(busy, relay, "claim", len(relay.sent("claim")) + 2)
    release(long_job)
    assert [busy.wait(), *(worker.stop() for worker in waiting)] == [0, 0, 0]


def test_a_worker_without_a_token_explains_why_its_relay_may_refuse_connections(start_worker):
    worker = start_worker(f"http://127.0.0.1:{free_port()}", token=None)
    worker.wait_for("only with workers.token_file")
    assert worker.stop() == 0
