"""Follows the README of examples/express, and stops its worker in each way."""

import json
import os
import shutil
import signal
from http.client import HTTPConnection

from databases import Database
from processes import engine_of, free_port, is_running, wait_until
from servers import ROOT


def test_the_express_example_runs_and_loses_no_outcome(postgres, node_app, tmp_path, start):
    database, port = Database(tmp_path, postgres), free_port()
    ignored = shutil.ignore_patterns("node_modules", "drizzle")
    project = shutil.copytree(ROOT / "examples/express", tmp_path / "express", ignore=ignored)
    (project / "node_modules").symlink_to(node_app / "node_modules")
    manifest = json.loads((project / "package.json").read_text())
    for name, version in (manifest["dependencies"] | manifest["devDependencies"]).items():
        assert (
            json.loads((project / "node_modules" / name / "package.json").read_text())["version"] == version
        )

    def run(*command):
        return start(command, cwd=project, env=os.environ | {"DATABASE_URL": database.url, "PORT": str(port)})

    def request(method, path, body=None):
        connection = HTTPConnection("127.0.0.1", port)
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        with connection.getresponse() as response:
            return json.load(response)

    for script in ["generate", "migrate", "test"]:
        assert run("npm", "run", script).wait() == 0
    assert database.query("SELECT count(*) FROM outbox_tasks") == [(0,)]
    run("node", "src/server.js").wait_for("listening")

    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGKILL]:
        job_id = request("POST", "/orders", {"email": "a@example.org"})["jobId"]
        with database.connect() as conn, conn.transaction():
            # The handler waits for this lock, so the signal arrives during the job.
            conn.execute("LOCK TABLE orders")
            worker = run("node", "src/worker.js")
            worker.wait_until(lambda: database.has_lock_waiter("orders"))
            engine = engine_of(worker)
            if number != signal.SIGKILL:
                os.kill(engine, number)
            worker.popen.send_signal(number)
        if number != signal.SIGKILL:
            assert worker.wait() == 0
            expected = {"state": "completed", "result": {"sentTo": "a@example.org"}}
            assert request("GET", f"/jobs/{job_id}") == expected
        wait_until(lambda engine=engine: not is_running(engine))
