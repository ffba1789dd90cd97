"""Measures the disk space of events and jobs, and the peak memory of a relay and a worker."""

import argparse
import base64
import json
import random
import time
from contextlib import ExitStack
from pathlib import Path

from bench.clients.server import postgres_server
from bench.routing.outbox import Outbox, Relay, Setup, new_outbox

from . import brokers

ROWS_BY_PAYLOAD_BYTES = {500: 10_000, 1_500: 10_000, 5_000: 10_000, 100_000: 2_000}
ROWS_PER_TRANSACTION = 500
KEYS = 5_000
DRAIN_TIMEOUT = 600


def enqueue(outbox: Outbox, rows: int, payload_bytes: int, *, jobs: bool) -> None:
    # PostgreSQL cannot compress random text. The quotes take two bytes.
    payload = json.dumps(base64.b64encode(random.randbytes(payload_bytes)).decode()[: payload_bytes - 2])
    for first in range(0, rows, ROWS_PER_TRANSACTION):
        numbers = range(first, first + ROWS_PER_TRANSACTION)
        if not jobs:
            events = [("Order", str(n % KEYS), "OrderCreated", payload) for n in numbers]
            outbox.insert("outbox_tasks (aggregate_type, aggregate_id, event_type, payload)", events)
        elif outbox.setup.server:
            sql = "SELECT outbox_enqueue_job('mail', 'welcome', %s) FROM generate_series(1, %s)"
            outbox.conn.execute(sql, (payload, len(numbers)))
        else:
            batch = [("mail", "welcome", payload)] * len(numbers)
            outbox.insert("outbox_enqueue_job (queue, type, payload)", batch)


def stored_bytes(outbox: Outbox) -> int:
    """Returns the size of all tables with their indexes."""
    if outbox.setup.server:
        return outbox.number("SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables")
    return outbox.number("PRAGMA page_count") * outbox.number("PRAGMA page_size")


def checkpoint(outbox: Outbox) -> int:
    """Runs a checkpoint on PostgreSQL, and returns the position in the WAL."""
    outbox.conn.execute("CHECKPOINT")
    return outbox.number("SELECT pg_current_wal_insert_lsn() - '0/0'")


def drain(outbox: Outbox, rows: int, *arguments: str) -> float:
    """Runs the command until all rows are delivered, and returns its peak memory in MiB."""
    deadline = time.monotonic() + DRAIN_TIMEOUT
    with outbox.start(*arguments) as process:
        try:
            while outbox.number("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'") < rows:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"the backlog was not delivered: {outbox.log()[-2000:]}")
                time.sleep(1)
            return Relay(process.pid, outbox.setup.server).peak_mebibytes()
        finally:
            process.kill()


def measure(setup: Setup, sink: str | None, rows: int, payload_bytes: int) -> str:
    """Without a sink, the rows are jobs."""
    queues = f'queues.default = {{ sink = "broker", destination = "orders" }}\nsinks.broker = {{ {sink} }}'
    command = ["run"] if sink else ["work", "mail", "--concurrency", "10", "--", "/bin/true"]
    with new_outbox(setup, queues if sink else "") as outbox:
        empty = stored_bytes(outbox)
        wal_start = checkpoint(outbox) if setup.server else 0
        enqueue(outbox, rows, payload_bytes, jobs=not sink)
        sizes = {"waiting": stored_bytes(outbox) - empty}
        if setup.server:
            checkpoint(outbox)
        memory = drain(outbox, rows, *command)
        sizes["delivered"] = stored_bytes(outbox) - empty
        if setup.server:
            sizes["WAL"] = checkpoint(outbox) - wal_start
    per_row = ", ".join(f"{name} {size // rows}" for name, size in sizes.items())
    return f"bytes per row: {per_row}; peak memory: {memory:.0f} MiB"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.sizing", description=__doc__)
    parser.add_argument("receiver", choices=["redis", "kafka", "worker"])
    parser.add_argument("engine", choices=["postgres", "sqlite"])
    parser.add_argument(
        "--relay", type=Path, default="target/release-lto/outbox", help="the binary to measure"
    )
    options = parser.parse_args()
    with ExitStack() as stack:
        server = stack.enter_context(postgres_server()) if options.engine == "postgres" else None
        broker = {"redis": brokers.redis, "kafka": brokers.kafka}.get(options.receiver)
        sink = stack.enter_context(broker()) if broker else None
        for payload_bytes, rows in ROWS_BY_PAYLOAD_BYTES.items():
            figures = measure(Setup(options.relay.resolve(), server), sink, rows, payload_bytes)
            print(f"{rows} payloads of {payload_bytes} bytes: {figures}", flush=True)


if __name__ == "__main__":
    main()
