"""Measures the cost of a source with 200 PostgreSQL databases or schemas, of which none or 50 are busy."""

import argparse
import random
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg

from bench.clients.figures import own_cpu
from bench.clients.server import Server, postgres_server
from bench.routing.outbox import Outbox, Relay, Setup, new_outbox

TENANTS = [f"tenant_{number}" for number in range(200)]
FIRST_EVENT_COUNT = 30
FIRST_EVENT_INTERVAL = 0.5
BUSY_COUNT = 50
WARM_UP_SECONDS = 20
SAMPLE_INTERVAL = 0.1
DELIVERY_TIMEOUT = 120

INSERT = """INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
    VALUES ('Order', gen_random_uuid(), json_build_object('pad', repeat('x', 490)))"""
CONNECTIONS = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'relay'"
SESSIONS = "SELECT sum(sessions) FROM pg_stat_database"

type Connection = psycopg.Connection[tuple[Any, ...]]


def value(conn: Connection, sql: str) -> Any:
    [(result,)] = conn.execute(sql)
    return result


def configure(admin: Connection) -> None:
    """Gives the role `relay` a password and TLS, which are a large part of a new connection's cost."""
    data = Path(value(admin, "SHOW data_directory"))
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout server.key -out server.crt"
    subprocess.run(["openssl", *request.split()], cwd=data, check=True, capture_output=True)
    shutil.chown(data / "server.key", data.owner())
    rules = data / "pg_hba.conf"
    rules.write_text(f"hostssl all relay 127.0.0.1/32 scram-sha-256\n{rules.read_text()}")
    admin.execute("CREATE ROLE relay LOGIN SUPERUSER PASSWORD 'relay'")
    for setting in "ssl = on", "fsync = off", "autovacuum = off":
        admin.execute(f"ALTER SYSTEM SET {setting}")
    admin.execute("SELECT pg_reload_conf()")


def observe(
    admin: Connection, relay: Relay, seconds: int, writers: Sequence[Connection] = ()
) -> dict[str, float]:
    """Each writer commits one event per second. The server's CPU time leaves out these connections."""

    def totals() -> list[float]:
        relay_cpu = own_cpu(relay.pid)
        uncounted = sum(own_cpu(conn.info.backend_pid) for conn in [admin, *writers])
        return [(relay.cpu() - relay_cpu - uncounted) / 1e4, relay_cpu / 1e4, float(value(admin, SESSIONS))]

    before, start, connections = totals(), time.monotonic(), 0
    samples_per_second = round(1 / SAMPLE_INTERVAL)
    for sample in range(seconds * samples_per_second):
        for writer in writers[sample % samples_per_second :: samples_per_second]:
            writer.execute(INSERT)
        connections = max(connections, value(admin, CONNECTIONS))
        time.sleep(max(0, start + (sample + 1) * SAMPLE_INTERVAL - time.monotonic()))
    elapsed = time.monotonic() - start
    rates = [(end - first) / elapsed for first, end in zip(before, totals(), strict=True)]
    names = "Server, % of a core", "Relay, % of a core", "New connections/s"
    return {"Most connections": connections, **dict(zip(names, rates, strict=True))}


def delays(outbox: Outbox, total: int, newest: int) -> dict[str, float]:
    """Waits until `total` events are delivered, and summarises the delays of the newest ones."""
    deadline = time.monotonic() + DELIVERY_TIMEOUT
    while (count := outbox.number("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'")) != total:
        if time.monotonic() > deadline:
            raise RuntimeError(f"{count} of {total} events were delivered: {outbox.log()[-2000:]}")
        time.sleep(0.5)
    sql = f"SELECT (settled_at - created_at) / 1e3 FROM outbox_tasks ORDER BY created_at DESC LIMIT {newest}"
    seconds = [delay for (delay,) in outbox.conn.execute(sql)]
    return {"Delay p50, s": statistics.median(seconds), "Highest delay, s": max(seconds)}


def create_tenants(server: Server, kind: str) -> tuple[str, Callable[[str], str]]:
    """Returns the relay's settings for the source, and a function for the URL of a tenant."""
    for tenant in TENANTS:
        server.execute(f"CREATE {kind.removesuffix('s')} {tenant}")
    url = server.url.replace("postgres@", "relay:relay@")
    if kind == "databases":
        return f'source.url = "{url}/tenant_*?sslmode=require"', lambda tenant: f"{server.url}/{tenant}"
    settings = f'source = {{ url = "{url}/postgres?sslmode=require", schema = "tenant_*" }}'
    return settings, lambda tenant: f"{server.url}/postgres?options=-csearch_path%3D{tenant}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.tenants", description=__doc__)
    parser.add_argument("kind", choices=["databases", "schemas"])
    parser.add_argument(
        "--relay", type=Path, default="target/release-lto/outbox", help="the binary to measure"
    )
    parser.add_argument("--seconds", type=int, default=30, help="the duration of each measurement")
    options = parser.parse_args()
    with ExitStack() as stack:

        def connect(url: str) -> Connection:
            return stack.enter_context(psycopg.connect(url, autocommit=True, sslmode="disable"))

        server = stack.enter_context(postgres_server())
        admin = connect(f"{server.url}/postgres")
        configure(admin)
        source, url_of = create_tenants(server, options.kind)
        settings = f'{source}\nqueues.default.sink = "a"\nsinks.a.type = "null"'
        outbox = stack.enter_context(new_outbox(Setup(options.relay.resolve(), None), settings))
        admin.execute("CHECKPOINT")
        relay = Relay(stack.enter_context(outbox.relay()).pid, server)

        time.sleep(WARM_UP_SECONDS)
        idle = observe(admin, relay, options.seconds)
        choose = random.Random(0).sample
        for tenant in choose(TENANTS, FIRST_EVENT_COUNT):
            connect(url_of(tenant)).execute(INSERT)
            time.sleep(FIRST_EVENT_INTERVAL)
        idle |= delays(outbox, FIRST_EVENT_COUNT, FIRST_EVENT_COUNT)

        writers = [connect(url_of(tenant)) for tenant in choose(TENANTS, BUSY_COUNT)]
        observe(admin, relay, WARM_UP_SECONDS, writers)
        busy = observe(admin, relay, options.seconds, writers)
        total = FIRST_EVENT_COUNT + BUSY_COUNT * (WARM_UP_SECONDS + options.seconds)
        busy |= delays(outbox, total, BUSY_COUNT * options.seconds)

    print(f"**`python -m bench.tenants {options.kind}`**\n")
    print(f"| One run | {len(TENANTS)} idle | {BUSY_COUNT} of them busy |\n|---|---:|---:|")
    for name in idle:
        print(f"| {name} | {idle[name]:.3g} | {busy[name]:.3g} |")


if __name__ == "__main__":
    main()
