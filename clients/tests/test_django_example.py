"""Follows the README of examples/django, and stops its worker in each way."""

import os
import re
import signal

import pytest

from django_project import Project
from processes import engine_of, is_running, wait_until

WAITING_JOB = """
import pathlib, time

@outbox.job(queue="mail")
def wait(name: str) -> None:
    print(f"waiting for {name}")
    while not pathlib.Path(name).exists():
        time.sleep(0.02)
"""


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_the_django_example_runs_and_loses_no_outcome(request, dialect, tmp_path, start):
    project = Project(tmp_path, start, request.getfixturevalue("postgres") if dialect == "postgres" else None)
    project.append("shop/jobs.py", WAITING_JOB)
    assert "WARNINGS" not in project.manage("migrate")
    assert "Ran 3 tests" in project.manage("test")
    place_order = re.search(r'shell -c "(.*)"', (project.directory / "README.md").read_text())[1]
    project.shell(f"""{place_order}
from django.db import connection
from shop.jobs import wait
for name in ["SIGINT", "SIGTERM", "SIGKILL"]:
    wait.enqueue(connection, name, key=("Signal", "in order"))""")

    completed = (
        "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED' AND retry_count + lost_count = 0"
    )
    for count, number in enumerate([signal.SIGINT, signal.SIGTERM, signal.SIGKILL], start=2):
        worker = project.start_worker()
        worker.wait_for(f"waiting for {number.name}")
        engine = engine_of(worker)
        if number == signal.SIGKILL:
            worker.kill()
        else:
            if number == signal.SIGINT:
                worker.wait_for("Subject: Receipt for order 1")
            for pid in [engine, worker.popen.pid]:
                os.kill(pid, number)
            worker.wait_for("worker stopping")
            (project.directory / number.name).touch()
            assert worker.wait() == 0
            assert project.database.query(completed) == [(count,)]
        wait_until(lambda engine=engine: not is_running(engine))
