"""Runs examples/workflows with killed workers, dead letters and an operator's repairs."""

import os
import shutil
import signal
import sys
from contextlib import suppress

import pytest

from processes import engine_of, is_running, wait_until
from servers import RELAY_ENVIRONMENT, ROOT

# Runs the example's jobs, and holds them at the point in its argument until the file `release` exists.
WORKER = """
import contextlib, os, sys, time
from sqlalchemy import event
from shop import app, db

def reach(point):
    if point == sys.argv[1]:
        print("holding the job", flush=True)
        while not os.path.exists("release"):
            time.sleep(0.02)

@app.use
@contextlib.contextmanager
def hold(job):
    reach("start")
    yield

event.listen(db, "commit", lambda conn: reach("before commit"))
event.listen(db, "checkin", lambda conn, record: reach("after commit"))
app.queue("shop", lease="1h")
app.run(once=True)
"""
FIRST_FEE = "account 1 paid 500 cents"
BATCH_CLOSED = "batch march closed"
BATCH_EFFECTS = [FIRST_FEE, "account 2 paid 500 cents", BATCH_CLOSED]
ALL_EFFECTS = sorted([*BATCH_EFFECTS, "account 2 paid 4200 cents", "order 101 shipped"])


class Shop:
    """A copy of the example, whose chain and batch have been enqueued."""

    def __init__(self, outbox, start):
        self.outbox, self._start = outbox, start
        shutil.copytree(ROOT / "examples/workflows", outbox.directory, dirs_exist_ok=True)
        (outbox.directory / "outbox").symlink_to(os.environ["OUTBOX_BIN"])
        self.enqueue()

    def python(self, *arguments):
        directory = self.outbox.directory
        variables = {"OUTBOX_STORE__URL": self.outbox.url, "PATH": f"{directory}:{os.environ['PATH']}"}
        return self._start([sys.executable, *arguments], cwd=directory, env=RELAY_ENVIRONMENT | variables)

    def enqueue(self):
        assert self.python("shop.py").wait() == 0

    def commit(self, *calls):
        program = f"from batch import *\nwith db.begin() as conn: {'; '.join(calls)}"
        assert self.python("-c", program).wait() == 0

    def start_worker(self, hold_at):
        return self.python("-c", WORKER, hold_at)

    def work(self):
        assert self.start_worker(hold_at="nowhere").wait() == 0

    def hold_next_job(self, point):
        worker = self.start_worker(point)
        worker.wait_for("holding the job")
        return worker

    def release(self, *workers):
        (self.outbox.directory / "release").touch()
        assert all(worker.wait() == 0 for worker in workers)

    def kill_next_job(self, point):
        worker = self.hold_next_job(point)
        engine = engine_of(worker)
        worker.kill()
        with suppress(ProcessLookupError):
            os.kill(engine, signal.SIGKILL)
        wait_until(lambda: not is_running(engine))
        if self.outbox.is_postgres:
            # A sweep skips the rows that their sessions still lock.
            wait_until(lambda: not self.other_sessions())
        self.outbox.query("UPDATE outbox_claims SET lease_until = claimed_at")
        self.outbox.run("sweep")

    def other_sessions(self, condition="TRUE"):
        return self.outbox.query(
            "SELECT pid FROM pg_stat_activity WHERE datname = current_database() "
            f"AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND {condition}"
        )

    def fund(self):
        self.outbox.query("UPDATE accounts SET cents = 10000 WHERE id = 2")

    def effects(self):
        return sorted(entry for (entry,) in self.outbox.query("SELECT entry FROM journal"))

    def jobs(self, status):
        rows = self.outbox.query("SELECT event_type FROM outbox_tasks WHERE status = ?", status)
        return sorted(job_type for (job_type,) in rows)

    def assert_finished(self):
        assert self.effects() == ALL_EFFECTS
        assert self.outbox.query("SELECT cents FROM accounts ORDER BY id") == [(9500,), (5300,)]
        assert self.outbox.query("SELECT remaining FROM batches") == [(0,)]
        assert len(self.jobs("PUBLISHED")) == self.outbox.count()


@pytest.fixture(params=["sqlite", "postgres"])
def shop(request, create_outbox, start):
    return Shop(create_outbox(request.param, schema=None), start)


def test_each_step_takes_effect_once_if_workers_are_killed_before_and_after_its_commit(shop):
    shop.fund()
    for finished in range(len(ALL_EFFECTS)):
        enqueued = shop.outbox.count()
        shop.kill_next_job("before commit")
        assert len(shop.effects()) == len(shop.jobs("PUBLISHED")) == finished
        assert shop.outbox.count() == enqueued
        shop.kill_next_job("after commit")
        assert len(shop.effects()) == len(shop.jobs("PUBLISHED")) == finished + 1
    shop.assert_finished()


def test_the_chain_and_the_batch_wait_for_a_dead_letter_until_it_is_retried(shop):
    shop.work()
    assert shop.effects() == [FIRST_FEE]
    assert shop.jobs("FAILED") == ["bill", "charge"]
    assert shop.jobs("PENDING") == []
    assert b'2 failed jobs in queue "shop"' in shop.outbox.run("why", "shop")

    # Retention can delete the finished steps in the meantime.
    shop.outbox.query("DELETE FROM outbox_tasks WHERE status = 'PUBLISHED'")
    shop.fund()
    shop.outbox.run("retry", "--queue", "shop")
    shop.work()
    shop.assert_finished()


def test_replayed_steps_and_a_second_start_have_no_effect(shop):
    shop.work()
    shop.outbox.run("replay", "--queue", "shop")
    shop.enqueue()
    assert shop.jobs("PENDING") == ["bill"]
    shop.work()
    assert shop.effects() == [FIRST_FEE]

    shop.fund()
    shop.outbox.run("retry", "--queue", "shop")
    shop.work()
    shop.outbox.run("replay", "--queue", "shop", "--new-ids")
    shop.work()
    shop.assert_finished()
    assert shop.outbox.count() == 2 * len(ALL_EFFECTS)


def test_cancelled_steps_have_no_effect_until_they_are_restored(shop):
    shop.fund()
    worker = shop.hold_next_job("start")
    shop.outbox.run("cancel", "--queue", "shop", "--running")
    shop.release(worker)
    assert shop.effects() == []

    shop.outbox.run("failed", "restore", "--queue", "shop")
    shop.work()
    shop.assert_finished()


def test_a_batch_closes_if_it_is_empty_or_its_discarded_item_is_skipped(shop):
    shop.work()
    shop.outbox.run("failed", "discard", "--queue", "shop")
    skip = "skip_item(conn, Item('march', 2))"
    shop.commit(skip, skip, "start_batch(conn, 'empty', set())")
    shop.work()
    assert shop.effects() == [FIRST_FEE, "batch empty closed", BATCH_CLOSED]
    assert shop.outbox.query("SELECT remaining FROM batches") == [(0,), (0,)]


# Write transactions cannot overlap on SQLite.
@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_the_final_job_is_enqueued_once_if_the_last_two_items_finish_together(shop):
    shop.fund()
    shop.outbox.run("cancel", "--type", "charge")
    first = shop.hold_next_job("before commit")
    second = shop.start_worker(hold_at="before commit")
    waits_for_counter = "wait_event_type = 'Lock' AND query ~ 'UPDATE batches'"
    second.wait_until(lambda: shop.other_sessions(waits_for_counter) or "holding the job" in second.output)
    shop.release(first, second)
    assert shop.effects() == BATCH_EFFECTS
    assert shop.jobs("PUBLISHED") == ["bill", "bill", "close_batch"]
