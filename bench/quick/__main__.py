"""Measures the main figures of an `outbox` binary on both databases, without compiling `outbox-bench`."""

import argparse
import json
import resource
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.clients.figures import summary
from bench.clients.server import postgres_server
from bench.routing import measure
from bench.routing.measure import ALL_FAULTS, ONE_QUEUE, TWO_TARGETS, Figures
from bench.routing.outbox import Setup, new_outbox
from bench.sizing import brokers

BACKLOG_EVENTS = 50_000
FAN_OUT_EVENTS = 20_000
BURST_EVENTS = 3_000
ISOLATION_SECONDS = 10
WARM_UP_TRANSACTIONS = 100
TRANSACTIONS = 1_000
IDLE_COMMITS = 300


def enqueue(setup: Setup) -> Figures:
    """Alternates between transactions with and without an event, while no relay is running."""
    payload = json.dumps({"pad": "x" * 489})
    begin, mark = ("BEGIN", "%s") if setup.server else ("BEGIN IMMEDIATE", "?")
    insert = (
        f"INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', '101', {mark})"
    )
    seconds = {False: 0.0, True: 0.0}
    with new_outbox(setup, ONE_QUEUE) as outbox:
        conn = outbox.conn
        conn.execute("SET synchronous_commit = on" if setup.server else "PRAGMA synchronous = FULL")
        conn.execute("CREATE TABLE orders (id BIGINT PRIMARY KEY, total_cents BIGINT NOT NULL)")
        for order in range(-WARM_UP_TRANSACTIONS, 2 * TRANSACTIONS):
            has_event, start = order % 2 == 1, time.monotonic()
            conn.execute(begin)
            conn.execute(f"INSERT INTO orders VALUES ({mark}, 4200)", (order,))
            if has_event:
                conn.execute(insert, (payload,))
            conn.execute("COMMIT")
            if order >= 0:
                seconds[has_event] += time.monotonic() - start
    return {
        "without an event, ms": 1000 * seconds[False] / TRANSACTIONS,
        "with an event, ms": 1000 * seconds[True] / TRANSACTIONS,
    }


def drain_to_redis(setup: Setup) -> Figures:
    with brokers.redis() as sink:
        queues = f'queues.default = {{ sink = "a", destination = "orders" }}\nsinks.a = {{ {sink} }}'
        return measure.drain(setup, queues, rows_per_event=1, events=BACKLOG_EVENTS)


def commits(setup: Setup) -> Figures:
    """Times an application's commits without a relay, and then while a relay delivers a backlog."""
    with new_outbox(setup, ONE_QUEUE) as outbox:
        outbox.conn.execute("CREATE TABLE app (note TEXT)")
        outbox.add_events((n * 7919 % 5000, 0) for n in range(BACKLOG_EVENTS))
        outbox.conn.execute("VACUUM ANALYZE" if setup.server else "PRAGMA wal_checkpoint(TRUNCATE)")

        def commit() -> float:
            time.sleep(measure.COMMIT_INTERVAL)
            start = time.monotonic()
            outbox.insert("app", [("a small business row",)])
            return time.monotonic() - start

        alone = [commit() for _ in range(IDLE_COMMITS)]
        beside, start = [], time.monotonic()
        with outbox.start("run", "--once") as relay:
            while relay.poll() is None:
                beside.append(commit())
        rate = BACKLOG_EVENTS / (time.monotonic() - start)
        if outbox.number("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'") < BACKLOG_EVENTS:
            raise RuntimeError(f"the backlog was not delivered: {outbox.log()[-2000:]}")
    return {**measure.percentiles("alone", alone), **measure.percentiles("beside", beside), "events/s": rate}


def benchmarks() -> list[tuple[str, int, Callable[[Setup], Figures]]]:
    """Returns the name, the number of runs and the function of each benchmark."""
    return [
        ("enqueue", 3, enqueue),
        ("null", 3, partial(measure.drain, queues=ONE_QUEUE, rows_per_event=1, events=BACKLOG_EVENTS)),
        ("redis", 3, drain_to_redis),
        ("fan-out", 3, partial(measure.drain, queues=TWO_TARGETS, rows_per_event=3, events=FAN_OUT_EVENTS)),
        ("healthy", 1, partial(measure.isolation, faults=(), seconds=ISOLATION_SECONDS)),
        ("faulty", 1, partial(measure.isolation, faults=ALL_FAULTS, seconds=ISOLATION_SECONDS)),
        ("commits", 1, commits),
        ("backlog", 1, partial(measure.backlog, count=100, events=FAN_OUT_EVENTS)),
        ("burst", 1, partial(measure.burst, events=BURST_EVENTS)),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.quick", description=__doc__)
    parser.add_argument("--relay", type=Path, default="target/release/outbox", help="default: %(default)s")
    names = [name for name, _, _ in benchmarks()]
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="the benchmarks to run")
    options = parser.parse_args()
    binary = options.relay.resolve()
    if not binary.is_file():
        parser.error(f"{binary} does not exist; build it with: cargo build --release -p outbox-relay")
    # Each receiver has a listening socket.
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    print("| Benchmark | Figure | PostgreSQL | SQLite | Runs |\n|---|---|---:|---:|---:|")
    with postgres_server() as server:
        setups = [Setup(binary, server), Setup(binary, None)]
        for name, runs, run in benchmarks():
            if name not in options.only:
                continue
            columns = [[run(setup) for _ in range(runs)] for setup in setups]
            for figure in columns[0][0]:
                cells = " | ".join(summary([result[figure] for result in column]) for column in columns)
                print(f"| {name} | {figure} | {cells} | {runs} |", flush=True)


if __name__ == "__main__":
    main()
