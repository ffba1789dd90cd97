"""Runs the tests in typescript/tests with each database."""

import os

from servers import ROOT


def test_the_typescript_library(outbox, node_app, start):
    environment = {
        "DATABASE_URL": outbox.url,
        "OUTBOX_SCHEMA": outbox.schema or "",
        "VECTORS": str(ROOT / "tests/vectors/enqueue.json"),
    }
    tests = start(["node", node_app / "tests/library.test.js"], env=os.environ | environment)
    assert tests.wait() == 0, tests.output
