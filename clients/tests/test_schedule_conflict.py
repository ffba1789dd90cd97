"""Two Python services that share a database and have a schedule with the same name."""

import os
import sys

import pytest

from outbox_client import Outbox, WorkerError

BILLING = """
from outbox_client import Outbox

app = Outbox(**{settings!r})

@app.cron("* * * * * *", queue="billing")
def cleanup():
    print("billing cleaned up", flush=True)
"""


def test_a_second_service_cannot_take_over_a_running_schedule(outbox, start):
    settings = {"database": outbox.url, "engine": os.environ["OUTBOX_BIN"], "schema": outbox.schema}
    (outbox.directory / "billing.py").write_text(BILLING.format(settings=settings))
    billing = start([sys.executable, "-m", "outbox_client", "worker", "billing:app"], cwd=outbox.directory)
    billing.wait_for("billing cleaned up")

    def run_search(name):
        # Neither service has a name, so each is identified by its module.
        app = Outbox(**settings)
        app.cron("* * * * * *", queue="search", name=name)(lambda: None)
        app.run(once=True)

    refusal = 'the schedule "cleanup" belongs to the application billing; pass another name, or stop that'
    with pytest.raises(WorkerError, match=refusal):
        run_search("cleanup")
    run_search("search-cleanup")
    runs = billing.output.count("billing cleaned up")
    billing.wait_until(lambda: billing.output.count("billing cleaned up") > runs + 1)
