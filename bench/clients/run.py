"""Compares the Python worker with Procrastinate, and the TypeScript worker with Graphile Worker."""

import argparse
import os
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from figures import summary
from measure import latency, throughput
from products import (
    BATCHING_GRAPHILE_WORKER,
    GRAPHILE_WORKER,
    NODE_WORKER,
    PROCRASTINATE,
    PYTHON_WORKER,
    Product,
    outbox,
)
from server import Server, postgres_server


@dataclass(frozen=True)
class Throughput:
    processes: int
    concurrency: int
    warm_up_jobs: int
    """The jobs that each process runs before the measurement."""
    backlogs: dict[str, tuple[int, int]]
    """For each client that has this benchmark, the jobs that outbox and the peer run in 2 to 3 seconds."""
    job_ms: int = 0
    """How long each handler sleeps."""
    peer: Product | None = None
    """Replaces the client's usual peer."""


@dataclass(frozen=True)
class Latency:
    beside_busy: bool


CLIENTS = {"python": (PYTHON_WORKER, PROCRASTINATE), "typescript": (NODE_WORKER, GRAPHILE_WORKER)}
BENCHMARKS: dict[str, Throughput | Latency] = {
    "one-slot": Throughput(1, 1, 10, {"python": (1000, 600), "typescript": (1000, 1800)}),
    "one-slot-warm": Throughput(1, 1, 4000, {"python": (1000, 600), "typescript": (1000, 1800)}),
    "ten-slots": Throughput(1, 10, 100, {"python": (5000, 800), "typescript": (5000, 4000)}),
    "processes": Throughput(20, 1, 10, {"typescript": (1000, 1800)}),
    "100-slots": Throughput(1, 100, 5000, {"typescript": (20_000, 50_000)}, 0, BATCHING_GRAPHILE_WORKER),
    "500-slots": Throughput(1, 500, 5000, {"typescript": (50_000, 50_000)}, 0, BATCHING_GRAPHILE_WORKER),
    "100-slots-5ms": Throughput(1, 100, 5000, {"typescript": (15_000, 30_000)}, 5, BATCHING_GRAPHILE_WORKER),
    "500-slots-5ms": Throughput(1, 500, 5000, {"typescript": (50_000, 50_000)}, 5, BATCHING_GRAPHILE_WORKER),
    "idle": Latency(beside_busy=False),
    "beside-busy": Latency(beside_busy=True),
}


def compare(title: str, measurements: Mapping[Product, Callable[[], dict[str, float]]], runs: int) -> None:
    """Alternates between two products, and prints each figure with the ratio of the first to the second."""
    results: dict[Product, list[dict[str, float]]] = {product: [] for product in measurements}
    for run in range(runs):
        for product in reversed(results) if run % 2 else results:
            results[product].append(measurements[product]())
    print(f"\n{title} (load average {os.getloadavg()[0]:.1f})\n")
    names = " | ".join(product.name for product in results)
    print(f"| Median (range) of {runs} runs | {names} | Ratio |\n|---|---:|---:|---:|")
    for figure in next(iter(results.values()))[0]:
        ours, theirs = ([result[figure] for result in results[product]] for product in results)
        # The peers have no engine.
        ratio = summary([a / b for a, b in zip(ours, theirs, strict=True)]) if all(theirs) else ""
        print(f"| {figure} | {summary(ours)} | {summary(theirs)} | {ratio} |", flush=True)


def run_benchmark(server: Server, client: str, name: str, options: argparse.Namespace) -> None:
    program, peer = CLIENTS[client]
    benchmark = BENCHMARKS[name]
    if isinstance(benchmark, Throughput) and benchmark.peer:
        peer = benchmark.peer
    ours = outbox(options.keys)
    theirs = outbox(options.keys, options.other_engine) if options.other_engine else peer
    title = f"{client}: {name}" + (f", {options.keys} keys" if options.keys else "")
    match benchmark:
        case Throughput(processes, concurrency, warm_up, backlogs, job_ms):
            if client not in backlogs:
                return
            our_jobs, peer_jobs = backlogs[client]
            jobs = {ours: our_jobs, theirs: our_jobs if options.other_engine else peer_jobs}
            title += f", {jobs[ours]} and {jobs[theirs]} jobs"
            measurements = {
                product: partial(
                    throughput,
                    server,
                    program,
                    product,
                    jobs[product],
                    processes,
                    concurrency,
                    warm_up,
                    job_ms,
                )
                for product in jobs
            }
        case Latency(beside_busy):
            measurements = {
                product: partial(latency, server, program, product, beside_busy) for product in (ours, theirs)
            }
    compare(title, measurements, options.runs)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", choices=CLIENTS, help="measure only this client")
    parser.add_argument(
        "--benchmark",
        type=lambda names: names.split(","),
        default=list(BENCHMARKS),
        metavar="NAME,...",
        help=f"run only some of {', '.join(BENCHMARKS)}",
    )
    parser.add_argument("--runs", type=int, default=5, help="runs of each product (default: 5)")
    parser.add_argument(
        "--other-engine",
        type=lambda path: Path(path).absolute(),
        metavar="PATH",
        help="compare with the same worker and this outbox binary, instead of the peer",
    )
    parser.add_argument("--keys", type=int, help="give the jobs this many ordering keys (default: none)")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    if options.other_engine and not shutil.which(options.other_engine):
        parser.error(f"--other-engine: {options.other_engine} is not an executable file")
    if options.keys is not None and not options.other_engine:
        parser.error("--keys requires --other-engine, because the peers' jobs have no keys")
    for name in options.benchmark:
        if name not in BENCHMARKS:
            parser.error(f"--benchmark: {name!r} does not exist; choose from {', '.join(BENCHMARKS)}")
        benchmark = BENCHMARKS[name]
        processes = benchmark.processes if isinstance(benchmark, Throughput) else 1 + benchmark.beside_busy
        if options.keys is not None and options.keys < processes:
            parser.error(f"--keys must be at least {processes} for {name}, so that each process gets a job")
    chosen = [BENCHMARKS[name] for name in options.benchmark]
    if options.client == "python" and all(
        isinstance(benchmark, Throughput) and "python" not in benchmark.backlogs for benchmark in chosen
    ):
        parser.error(f"--benchmark {','.join(options.benchmark)} requires the TypeScript client")
    return options


def main() -> None:
    options = parse_options()
    with postgres_server() as server:
        for client in [options.client] if options.client else CLIENTS:
            for name in options.benchmark:
                run_benchmark(server, client, name, options)


if __name__ == "__main__":
    main()
