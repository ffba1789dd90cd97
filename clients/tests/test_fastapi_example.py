"""Follows the README of examples/fastapi in a copy outside the checkout."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from urllib.request import ProxyHandler, Request, build_opener

import psycopg

from databases import Database
from processes import TIMEOUT, engine_of, free_port, is_running
from servers import ROOT


def test_the_fastapi_example_runs_and_loses_no_outcome(postgres, tmp_path, start):
    directory = shutil.copytree(ROOT / "examples/fastapi", tmp_path / "project")
    database, port = Database(directory, postgres), free_port()
    options = {"cwd": directory, "env": os.environ | {"DATABASE_URL": database.url}}
    lines = re.findall(r"^python (.*)", (directory / "README.md").read_text(), re.M)
    migrate, test, work, serve = ([sys.executable, *line.split()] for line in lines)

    def request(path, body=None):
        data = body and json.dumps(body).encode()
        request = Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"})
        with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return json.load(response)

    subprocess.run(migrate, check=True, timeout=TIMEOUT, **options)
    tests = start(test, **options)
    assert (tests.wait(), "Ran 1 test" in tests.output) == (0, True)
    assert database.query("SELECT count(*) FROM outbox_tasks") == [(0,)]

    server = start([*serve, "--port", str(port)], **options)
    server.wait_for("Uvicorn running")
    job = "/jobs/" + request("/orders", {"email": "a@example.org"})["job_id"]
    assert request(job) == {"state": "waiting", "result": None}
    # The lock keeps the job running until every process has received the signal.
    with psycopg.connect(database.url) as conn:
        conn.execute("LOCK orders")
        worker = start(work, **options)
        worker.wait_until(lambda: database.has_lock_waiter("orders"))
        assert request(job)["state"] == "running"
        engine = engine_of(worker)
        for pid in [engine, worker.popen.pid]:
            os.kill(pid, signal.SIGTERM)
        worker.wait_for("worker stopping")
    assert (worker.wait(), is_running(engine)) == (0, False)
    assert request(job) == {"state": "completed", "result": "sent to a@example.org"}
