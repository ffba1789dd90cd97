"""Runs the first example of each README."""

import os
import re
import sys

from servers import ROOT, TOKEN


def test_the_readme_example_runs(language, create_outbox, node_app, start):
    readme = (ROOT / "clients" / language / "README.md").read_text()
    example = re.search(r"^```(?:python|js)\n(.*?)^```", readme, re.S | re.M)[1]
    assert len(example.splitlines()) <= 20
    outbox = create_outbox("sqlite")
    outbox.start_relay()
    # The test's relay has a private port and a token.
    assert example.count('"http://127.0.0.1:9466", "mail"') == 1
    example = example.replace("http://127.0.0.1:9466", outbox.api)
    if language == "python":
        command, script = [sys.executable, "-u"], outbox.directory / "example.py"
    else:
        command, script = ["node"], node_app / "example.mjs"
    script.write_text(example)
    program = start([*command, script], cwd=outbox.directory, env=os.environ | {"WORKER_TOKEN": TOKEN})
    program.wait_for("Welcome, a@example.org")
    assert program.stop() == 0
    assert outbox.query("SELECT status FROM outbox_tasks") == [("PUBLISHED",)]
