"""Runs the tests in typescript/tests."""

import os
import re
import sqlite3
import subprocess
import time
from contextlib import closing

import pytest

from processes import TIMEOUT, free_port
from servers import LONG_LOCK_SECONDS, ROOT
from sources import MySqlSource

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


@pytest.mark.parametrize("name", ["source/libraries", "source/worker", "payloads"])
def test_the_typescript_library_on_a_source(name, source, node_app, start, tmp_path):
    environment = {
        "DATABASE_URL": source.url,
        "FREE_PORT": str(free_port()),
        "STORE_URL": f"sqlite://{tmp_path}/store.db",
    }
    tests = start(["node", node_app / f"tests/{name}.test.js"], env=os.environ | environment, cwd=tmp_path)
    assert tests.wait(PROGRAM_TIMEOUT) == 0, tests.output


def test_the_typescript_library_on_mysql(mysql_source, node_app, start):
    environment = {"DATABASE_URL": mysql_source.url}
    tests = start(["node", node_app / "tests/source/mysql.test.js"], env=os.environ | environment)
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


def test_the_readme_example_runs_a_job_on_mysql(mysql, node_app, start, tmp_path):
    source = MySqlSource(mysql, migrated=False)
    section = (ROOT / "clients/typescript/README.md").read_text().split("\n### MySQL and MariaDB\n")[1]
    (tmp_path / "shop.mjs").write_text(section.split("```")[1].removeprefix("js"))
    (tmp_path / "node_modules").symlink_to(node_app / "node_modules")
    program = start(["node", "shop.mjs"], cwd=tmp_path, env=os.environ | {"DATABASE_URL": source.url})
    assert (program.wait(), program.output.count("Welcome, a@example.org"), source.count()) == (0, 1, 0)


def test_the_readme_examples_deliver_consume_and_test_an_event(node_app, start, tmp_path):
    readme = (ROOT / "clients/typescript/README.md").read_text()
    for name, code in re.findall(r"```js\n// (\S+)\n(.*?)```", readme, re.S):
        (tmp_path / name).write_text(code)
    (tmp_path / "node_modules").symlink_to(node_app / "node_modules")
    for name in ["orders.test.mjs", "orders.mjs", "consumer.mjs", "consumer.mjs"]:
        program = start(["node", name], cwd=tmp_path)
        assert program.wait() == 0, program.output
    with closing(sqlite3.connect(tmp_path / "billing.db")) as conn:
        assert conn.execute("SELECT cents FROM revenue").fetchall() == [(4200,)]
