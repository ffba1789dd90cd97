"""Follows the README of examples/go in a copy."""

import shlex

from servers import ROOT
from test_guides import first_example, run_example

EXAMPLE = ROOT / "examples/go"

# `run_example` replaces the ports and the database's host only in the text that it follows.
SETUP = f"""
```bash
mkdir clients examples
cp -r {shlex.quote(str(ROOT / "clients/go"))} clients
cp -r {shlex.quote(str(EXAMPLE))} examples
export LISTEN=127.0.0.1:8080 RELAY_URL=http://127.0.0.1:9466
```

Save this as `examples/go/outbox.toml`:

```toml
{(EXAMPLE / "outbox.toml").read_text()}```

"""

# A person types slowly enough for the relay to record the first delivery.
WAIT = "while psql shop -Atc 'SELECT status FROM outbox_tasks' | grep -v PUBLISHED; do sleep 0.1; done"


def test_the_go_example_applies_an_event_once_and_runs_a_job(tmp_path, start):
    example = first_example(EXAMPLE / "README.md").replace("outbox replay", f"{WAIT}\noutbox replay")
    run_example(SETUP + example, tmp_path, start)
