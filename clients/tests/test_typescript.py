"""Runs the tests in typescript/tests."""

import os

import pytest

from processes import TIMEOUT
from servers import ROOT

# TIMEOUT is meant for one step. On a loaded machine, a whole file of passing tests uses half of it.
PROGRAM_TIMEOUT = 3 * TIMEOUT


@pytest.mark.parametrize(
    "name", sorted(path.name for path in ROOT.glob("clients/typescript/tests/*.test.js"))
)
def test_the_typescript_library(name, outbox, node_app, start):
    environment = {
        "DATABASE_URL": outbox.url,
        "OUTBOX_SCHEMA": outbox.schema or "",
        "VECTORS": str(ROOT / "tests/vectors/enqueue.json"),
    }
    tests = start(["node", node_app / "tests" / name], env=os.environ | environment)
    assert tests.wait(PROGRAM_TIMEOUT) == 0, tests.output


def test_the_types_match_the_libraries_and_reject_wrong_payloads(node_app, start):
    compiler = start(["node", node_app / "node_modules/typescript/bin/tsc", "-p", node_app / "tests/types"])
    assert compiler.wait(PROGRAM_TIMEOUT) == 0, compiler.output


def test_the_commonjs_build_runs_a_job(node_app, start, tmp_path):
    program = start(
        ["node", "--no-experimental-require-module", node_app / "tests/commonjs.cjs"], cwd=tmp_path
    )
    assert program.wait() == 0, program.output
    assert "Hello, CommonJS" in program.output
