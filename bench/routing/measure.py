"""One run of each benchmark, on a new database."""

import math
import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from .outbox import Outbox, Setup, new_outbox
from .receivers import Behaviour, Receivers, start_receivers

type Figures = dict[str, float]

ONE_QUEUE = """
queues.default.sink = "a"
sinks.a.type = "null"
"""
TWO_TARGETS = """
queues.default.fan_out = { a = "true", b = "true" }
queues.a.sink = "a"
queues.b.sink = "b"
sinks.a.type = "null"
sinks.b.type = "null"
"""
ENDPOINTS = """
queues.default.fan_out = { customers = "true" }
queues.customers.sink = "customers"
sinks.customers = { type = "http", endpoints = true, allow_private_addresses = true }
"""

ALL_FAULTS = (Behaviour.REFUSE, Behaviour.FAIL, Behaviour.HANG)
EVENTS_PER_SECOND = 100
COMMIT_INTERVAL = 0.01
DELIVERY_TIMEOUT = 120


def drain(setup: Setup, queues: str, rows_per_event: int, events: int = 50_000) -> Figures:
    with new_outbox(setup, queues) as outbox:
        outbox.add_events((n * 7919 % 5000, 0) for n in range(events))
        outbox.conn.execute("VACUUM ANALYZE" if setup.server else "PRAGMA wal_checkpoint(TRUNCATE)")
        start, rows = time.time(), events * rows_per_event
        with outbox.relay():
            while outbox.number("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'") < rows:
                if time.time() > start + DELIVERY_TIMEOUT:
                    raise RuntimeError(f"the relay did not deliver {rows} rows in {DELIVERY_TIMEOUT} s")
                # Frequent counts would slow the relay down, so the end time is read from the rows.
                time.sleep(2)
        end = "1000 * extract(epoch FROM max(settled_at))" if setup.server else "max(settled_at)"
        return {"events/s": events / (outbox.number(f"SELECT {end} FROM outbox_tasks") / 1000 - start)}


def isolation(setup: Setup, faults: Sequence[Behaviour]) -> Figures:
    behaviours = one_in_ten(faults, 1000)
    return steady(setup, behaviours, random.Random(0).choices(range(1000), k=40 * EVENTS_PER_SECOND))


def tenants(setup: Setup, others: int) -> Figures:
    return steady(setup, [Behaviour.ACCEPT] * (1 + others), [0] * 5 * EVENTS_PER_SECOND)


def steady(setup: Setup, behaviours: Sequence[Behaviour], recipients: Sequence[int]) -> Figures:
    """Commits one event for each of the tenants in `recipients`, at a steady rate."""
    with endpoints(setup, behaviours) as (outbox, receivers), outbox.relay() as relay:
        start, cpu = time.monotonic(), relay.cpu()
        for n, tenant in enumerate(recipients):
            time.sleep(max(0, start + n / EVENTS_PER_SECOND - time.monotonic()))
            outbox.add_events([(n, tenant)])
        rate = len(recipients) / (time.monotonic() - start)
        delays = wait_for(receivers, sum(behaviours[tenant] is Behaviour.ACCEPT for tenant in recipients))
        cost = (relay.cpu() - cpu) / len(recipients)
        return {"CPU µs/event": cost, "events/s": rate, **percentiles("delay", delays)}


def burst(setup: Setup, events: int) -> Figures:
    with endpoints(setup, [Behaviour.SLOW, Behaviour.ACCEPT]) as (outbox, receivers), outbox.relay():
        outbox.add_events((n, 0) for n in range(events))
        outbox.add_events([(0, 1)])
        [first] = wait_for(receivers, 1)
        delivered = "SELECT count(*) FROM outbox_tasks WHERE queue = 'customers' AND status = 'PUBLISHED'"
        # A relay needs a few seconds to open the endpoint's whole window.
        time.sleep(3)
        before, start, later = outbox.number(delivered), time.monotonic(), 50
        for n in range(later):
            time.sleep(0.2)
            outbox.add_events([(n, 1)])
            wait_for(receivers, n + 2)
        rate = (outbox.number(delivered) - before - later) / (time.monotonic() - start)
        delays = percentiles("later delay", receivers.delays()[1:])
        return {"first delay, s": first, **delays, "requests/s of the busy endpoint": rate}


def backlog(setup: Setup, count: int, events: int = 20_000) -> Figures:
    with endpoints(setup, [Behaviour.ACCEPT] * count) as (outbox, receivers):
        outbox.add_events((n * 7919 % 5000, n % count) for n in range(events))
        with outbox.relay():
            start = time.monotonic()
            wait_for(receivers, events)
            return {"events/s": events / (time.monotonic() - start)}


def hosts(setup: Setup, faults: Sequence[Behaviour]) -> Figures:
    behaviours = one_in_ten(faults, 10_000)
    with endpoints(setup, behaviours) as (outbox, receivers), outbox.relay() as relay:
        outbox.add_events((n, n % len(behaviours)) for n in range(2 * len(behaviours)))
        start, sockets = time.monotonic(), []
        wait_for(
            receivers, 2 * behaviours.count(Behaviour.ACCEPT), lambda: sockets.append(relay.open_sockets())
        )
        seconds = time.monotonic() - start
        return {"peak MiB": relay.peak_mebibytes(), "peak sockets": max(sockets), "seconds": seconds}


def dead(setup: Setup, minutes: int) -> Figures:
    behaviours = [ALL_FAULTS[n % len(ALL_FAULTS)] for n in range(100)]
    with endpoints(setup, behaviours, per_tenant=100) as (outbox, _):
        outbox.add_events((n, 0) for n in range(1000))
        query, figures = outbox.count_writes(), {}
        with outbox.relay() as relay:
            for minute in range(1, minutes + 1):
                writes, cpu = outbox.number(query), relay.cpu()
                time.sleep(60)
                figures[f"minute {minute}: row writes"] = float(outbox.number(query) - writes)
                figures[f"minute {minute}: CPU s"] = (relay.cpu() - cpu) / 1e6
            waiting = outbox.number("SELECT count(*) FROM outbox_deliveries WHERE finished_at IS NULL")
            return {**figures, "waiting deliveries": waiting, "peak MiB": relay.peak_mebibytes()}


def beside(setup: Setup, events: int) -> Figures:
    """Times commits while the relay delivers each event in turn. Without events, the relay is idle."""
    with endpoints(setup, [Behaviour.ACCEPT] * 1000, per_tenant=1000) as (outbox, receivers):
        outbox.conn.execute("CREATE TABLE app (note TEXT)")
        latencies = []

        def commit() -> None:
            start = time.monotonic()
            outbox.insert("app", [("a small business row",)])
            latencies.append(time.monotonic() - start)

        with outbox.relay():
            for n in range(events):
                outbox.add_events([(n, 0)])
                wait_for(receivers, 1000 * (n + 1), commit)
            for _ in range(0 if events else 300):
                commit()
                time.sleep(COMMIT_INTERVAL)
        return percentiles("commit", latencies)


@contextmanager
def endpoints(
    setup: Setup, behaviours: Sequence[Behaviour], per_tenant: int = 1
) -> Iterator[tuple[Outbox, Receivers]]:
    with start_receivers(behaviours) as receivers, new_outbox(setup, ENDPOINTS) as outbox:
        outbox.add_endpoints(receivers.urls, per_tenant)
        yield outbox, receivers


def one_in_ten(faults: Sequence[Behaviour], count: int) -> list[Behaviour]:
    return [
        faults[n // 10 % len(faults)] if faults and n % 10 == 0 else Behaviour.ACCEPT for n in range(count)
    ]


def wait_for(receivers: Receivers, count: int, meanwhile: Callable[[], object] = lambda: None) -> list[float]:
    deadline = time.monotonic() + DELIVERY_TIMEOUT
    while len(delays := receivers.delays()) < count:
        if time.monotonic() > deadline:
            raise RuntimeError(f"only {len(delays)} of {count} deliveries arrived in {DELIVERY_TIMEOUT} s")
        meanwhile()
        time.sleep(COMMIT_INTERVAL)
    return delays


def percentiles(name: str, seconds: Sequence[float]) -> Figures:
    ordered, quantiles = sorted(seconds), {"p50": 0.5, "p95": 0.95, "p99": 0.99, "max": 1}
    return {
        f"{name} {label}, ms": 1000 * ordered[math.ceil(quantile * len(ordered)) - 1]
        for label, quantile in quantiles.items()
    }
