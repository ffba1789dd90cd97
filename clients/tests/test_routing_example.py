"""Follows the README of examples/routing in a copy that uses free ports."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path

import pytest

from databases import Database
from processes import TIMEOUT, Process, free_port
from servers import RELAY_ENVIRONMENT, ROOT


@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
def test_the_routing_example_reaches_the_broker_the_worker_and_each_customer(
    engine: str, request: pytest.FixtureRequest, tmp_path: Path, start: Callable[..., Process]
) -> None:
    ports = {port: str(free_port()) for port in ["6390", "8101", "8102"]}
    for name in ["README.md", "customer.py", "outbox.toml", "shop.sql"]:
        text = (ROOT / "examples/routing" / name).read_text()
        (tmp_path / name).write_text(re.sub("|".join(ports), lambda port: ports[port[0]], text))
    (tmp_path / "outbox").symlink_to(os.environ["OUTBOX_BIN"])
    environment = RELAY_ENVIRONMENT | {
        "PATH": f"{tmp_path}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    }
    readme = (tmp_path / "README.md").read_text()
    if engine == "postgres":
        environment["OUTBOX_STORE__URL"] = Database(tmp_path, request.getfixturevalue("postgres")).url
        readme = readme.replace("'SELECT", "-c 'SELECT")
        readme = readme.replace("sqlite3 outbox.db", 'psql -XAt "$OUTBOX_STORE__URL"')
    else:
        # The shell does not wait for locks by default, and a starting relay briefly locks out readers.
        readme = readme.replace("sqlite3 outbox.db", f"sqlite3 -cmd '.timeout {TIMEOUT * 1000}' outbox.db")
    setup, servers, reads = (block.splitlines() for block in re.findall("```bash\n(.*?)```", readme, re.S))

    def run(line: str) -> str:
        return subprocess.check_output(
            line, shell=True, cwd=tmp_path, env=environment, text=True, timeout=TIMEOUT
        )

    def serve(line: str, ready: str = "") -> Process:
        process = start(f"exec {line}", shell=True, cwd=tmp_path, env=environment)
        process.wait_for(ready)
        return process

    for line in setup:
        run(line)
    ready = ["Ready to accept", "listening", "listening", "", ""]
    _, acme, globex, worker, relay = (serve(*server) for server in zip(servers, ready, strict=True))

    stream, log = reads
    deliveries = relay.wait_until(lambda: (rows := run(log)).count("delivered") == 3 and rows).split()
    # The two customers' events have different ordering keys, so only the order per customer is guaranteed.
    assert sorted(deliveries, key=lambda row: row.split("|")[0]) == [
        "acme|OrderCreated|delivered|204",
        "acme|OrderPaid|delivered|204",
        "globex|OrderPaid|delivered|204",
    ]
    assert re.findall(r"verified (\w+) for order (\d+)", acme.output) == [
        ("OrderCreated", "101"),
        ("OrderPaid", "101"),
    ]
    assert re.findall(r"verified (\w+) for order (\d+)", globex.output) == [("OrderPaid", "102")]
    for order in [101, 102]:
        worker.wait_for(f'{{"type": "OrderPaid", "order": {order}}}')
    assert "OrderCreated" not in worker.output
    relay.wait_until(lambda: len(set(re.findall(r'\{"type".*', run(stream)))) == 4)

    unsigned = HTTPConnection("127.0.0.1", int(ports["8101"]), timeout=TIMEOUT)
    unsigned.request("POST", "/hook", "{}")
    with unsigned.getresponse() as response:
        assert response.status == 401
