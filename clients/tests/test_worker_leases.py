"""How all workers keep leases, and stop the jobs that must not continue."""

from scenarios import SHORT_LEASE, all_workers, wait_for_heartbeats, wait_until_done, wait_until_started

pytestmark = all_workers


def test_no_job_is_cancelled_while_a_handler_blocks_or_after_a_committed_ack(sqlite, serve, release):
    waiting, acked = sqlite.add_job("wait"), sqlite.add_job("copy_and_wait")
    worker = serve(sqlite, concurrency=3, lease=SHORT_LEASE)
    wait_until_started(worker, waiting, acked)
    blocking = sqlite.add_job("ignore_cancellation")

    def both_are_renewed_after_their_first_lease():
        assert sqlite.query("SELECT max(lost_count) FROM outbox_tasks") == [(0,)]
        return sqlite.count(f"outbox_claims WHERE lease_until - claimed_at > {2 * SHORT_LEASE * 1000}") == 2

    worker.wait_until(both_are_renewed_after_their_first_lease)
    release(blocking)
    # A cancellation that was waiting for the event loop arrives before this job.
    wait_until_done(worker, sqlite, sqlite.add_job("succeed"))
    release(waiting)
    release(acked)
    wait_until_done(worker, sqlite, blocking, waiting, acked)
    assert worker.stop() == 0
    assert worker.output.count(f"started {blocking}") == 1
    assert "cancelled" not in worker.output


def test_an_operator_cancels_running_jobs(outbox, serve, release):
    aware, unaware = outbox.add_job("poll"), outbox.add_job("work")
    worker = serve(outbox, concurrency=2, lease=SHORT_LEASE)
    wait_until_started(worker, aware, unaware)
    outbox.run("cancel", "--running", "--id", aware, "--id", unaware)
    worker.wait_for(f"cancelled {aware}")
    worker.wait_until(lambda: worker.output.count("an operator cancelled") >= 2)
    release(unaware)
    wait_until_done(worker, outbox, outbox.add_job("succeed"))
    worker.wait_until(lambda: outbox.count("outbox_claims") == 0)
    assert [outbox.row(job_id, "status") for job_id in [aware, unaware]] == [("FAILED",)] * 2


def test_only_one_suspected_poison_job_runs_at_a_time(sqlite, serve, release):
    first, second = sqlite.add_job("wait"), sqlite.add_job("wait")
    sqlite.query("UPDATE outbox_tasks SET lost_count = 2")
    worker = serve(sqlite, concurrency=3, lease=SHORT_LEASE)
    wait_until_started(worker, first)
    wait_until_done(worker, sqlite, sqlite.add_job("succeed"))
    wait_for_heartbeats(worker, sqlite, first, count=1)
    assert f"started {second}" not in worker.output
    release(first)
    wait_until_started(worker, second)
    assert sqlite.row(second, "retry_count, lost_count") == (0, 2)
