"""Which deployments of a Python application remove a schedule that has a queue of its own."""

import json
import os

from outbox_client import Outbox


def deploy(outbox, jobs, schedules, queues=None):
    """Takes the names of queues, and returns those whose schedules then count as removed."""
    app = Outbox(database=outbox.url, schema=outbox.schema, engine=os.environ["OUTBOX_BIN"], name="shop")
    for queue in jobs:
        app.job(queue=queue, type="job")(lambda: None)
    for queue in schedules:
        app.cron("0 0 1 1 *", queue=queue, name=queue)(lambda: None)
    app.run(queues=queues, once=True)
    listed = json.loads(outbox.run("schedules", "--all", "--format=json"))
    return [schedule["name"] for schedule in listed if schedule["state"] == "removed"]


def test_a_schedule_is_removed_with_its_queue_only_by_its_own_service(outbox):
    assert deploy(outbox, ["mail"], ["reports", "backups"]) == []
    assert deploy(outbox, ["mail"], ["reports", "backups"], queues=["mail"]) == []
    assert deploy(outbox, ["mail", "billing"], ["billing"]) == []
    assert deploy(outbox, ["mail"], ["backups"]) == ["reports"]


def test_services_that_have_only_schedules_remove_none_of_each_other(sqlite):
    assert deploy(sqlite, [], ["reports"]) == deploy(sqlite, [], ["backups"]) == []


def test_a_schedule_that_moved_to_a_service_on_an_earlier_release_is_not_removed(sqlite):
    deploy(sqlite, ["mail"], ["reports"])
    sqlite.query("UPDATE outbox_schedules SET state = json_set(state, '$.source', 'other')")
    assert deploy(sqlite, ["mail"], []) == []
