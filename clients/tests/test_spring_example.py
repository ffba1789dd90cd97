"""Follows the README of examples/spring in a copy. Its build also runs the example's own tests."""

import shlex

from servers import ROOT
from test_guides import first_example, run_example

EXAMPLE = ROOT / "examples/spring"

# `run_example` replaces the ports only in the text that it follows.
SETUP = f"""
```bash
tar -c -C {shlex.quote(str(EXAMPLE))} --exclude='V*__outbox.sql' pom.xml src | tar -x
export SPRING_APPLICATION_JSON='{{"server.port": 8080, "outbox.worker.url": "http://127.0.0.1:9466"}}'
export JAVA_TOOL_OPTIONS="${{JAVA_TOOL_OPTIONS:-}} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
```

"""

CHECKS = """

```bash
grep -q 'Tests run: 1, Failures: 0' target/surefire-reports/*.OrdersTest.txt
until [ "$(psql shop -Atc "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'")" = 3 ]; do
  sleep 0.2
done
psql shop -Atc "SELECT string_agg(concat_ws('/', event_type, destination, retry_count), ' ' ORDER BY seq),
  (SELECT cents FROM revenue), (SELECT count(*) FROM invoices) FROM outbox_tasks"
curl -s -o /dev/null -w 'without a token: %{http_code}' -X POST -H 'webhook-id: 1' http://127.0.0.1:8080/events
```
<!-- prints: OrderPlaced/0 write-invoice/0 OrderShipped/orders/0|4200|1 -->
<!-- prints: without a token: 401 -->

An upgrade is a further script in the database that Flyway manages.

```bash
kill %java
wait %java || true
mkdir upgrade
outbox migrate sql --no-transaction > upgrade/V4__outbox.sql
export SPRING_FLYWAY_LOCATIONS=classpath:db/migration,filesystem:upgrade
java -jar target/shop.jar --spring.main.web-application-type=none    # keeps running
```
<!-- prints: worker stopping -->
<!-- prints: now at version v4 -->
"""


def test_the_spring_example_applies_an_event_once_and_runs_a_job(tmp_path, start, monkeypatch):
    # Maven fetches its plugins, compiles and runs the tests in a single step.
    monkeypatch.setattr("processes.TIMEOUT", 300)
    run_example(SETUP + first_example(EXAMPLE / "README.md") + CHECKS, tmp_path, start)
