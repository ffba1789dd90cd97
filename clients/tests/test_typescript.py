"""Runs the tests in typescript/tests."""

import os
import subprocess
import time

import pytest

from processes import TIMEOUT, free_port
from servers import LONG_LOCK_SECONDS, ROOT

# TIMEOUT is meant for one step. On a loaded machine, a whole file of passing tests uses half of it.
PROGRAM_TIMEOUT = 3 * TIMEOUT


@pytest.mark.parametrize(
    "name", sorted(path.name for path in ROOT.glob("clients/typescript/tests/*.test.js"))
)
def test_the_typescript_library(name, outbox, node_app, start):
    environment = {
        "DATABASE_URL": outbox.url,
        "FREE_PORT": str(free_port()),
        "OUTBOX_SCHEMA": outbox.schema or "",
        "VECTORS": str(ROOT / "tests/vectors/enqueue.json"),
    }
    tests = start(["node", node_app / "tests" / name], env=os.environ | environment)
    assert tests.wait(PROGRAM_TIMEOUT) == 0, tests.output


def test_each_library_waits_for_a_long_write_lock_with_the_documented_setting(sqlite, node_app, start):
    writer = start(["node", node_app / "tests/locked-writer.js", sqlite.path], stdin=subprocess.PIPE)
    writer.wait_for("connected")
    sqlite.query("BEGIN IMMEDIATE")
    writer.popen.stdin.close()
    writer.wait_for("writing")
    time.sleep(LONG_LOCK_SECONDS)
    sqlite.query("COMMIT")
    assert writer.wait() == 0
    assert sqlite.count() == 6


def test_the_types_match_the_libraries_and_reject_wrong_payloads(node_app, start):
    compiler = start(["node", node_app / "node_modules/typescript/bin/tsc", "-p", node_app / "tests/types"])
    assert compiler.wait(PROGRAM_TIMEOUT) == 0, compiler.output


def test_the_commonjs_build_runs_a_job(node_app, start, tmp_path):
    program = start(
        ["node", "--no-experimental-require-module", node_app / "tests/commonjs.cjs"], cwd=tmp_path
    )
    assert program.wait() == 0, program.output
    assert "Hello, CommonJS" in program.output


def test_the_readme_example_delivers_an_event(node_app, start, tmp_path):
    section = (ROOT / "clients/typescript/README.md").read_text().split("\n## Deliver an event\n")[1]
    (tmp_path / "event.mjs").write_text(section.split("```")[1].removeprefix("js"))
    (tmp_path / "node_modules").symlink_to(node_app / "node_modules")
    assert start(["node", "event.mjs"], cwd=tmp_path).wait() == 0
    assert "OrderPaid" in (tmp_path / "events.jsonl").read_text()
