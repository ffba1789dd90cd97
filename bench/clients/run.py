"""Compares the Python worker with Procrastinate, and the TypeScript worker with Graphile Worker."""

import argparse
import os
from collections.abc import Callable
from functools import partial

from figures import summary
from measure import latency, throughput
from products import GRAPHILE_WORKER, NODE_WORKER, OUTBOX, PROCRASTINATE, PYTHON_WORKER, Product
from server import postgres_server

# The worker program, the peer, and the size of the backlog for each concurrency.
CLIENTS = {
    "python": (PYTHON_WORKER, PROCRASTINATE, {1: 400, 10: 1000}),
    "typescript": (NODE_WORKER, GRAPHILE_WORKER, {1: 800, 10: 3000}),
}


def compare(title: str, measure: Callable[[Product], dict[str, float]], peer: Product, runs: int) -> None:
    """Alternates between the products, and prints each figure and the ratio of the first one."""
    results: dict[Product, list[dict[str, float]]] = {OUTBOX: [], peer: []}
    for run in range(runs):
        for product in (peer, OUTBOX) if run % 2 else (OUTBOX, peer):
            results[product].append(measure(product))
    print(f"\n{title} (load average {os.getloadavg()[0]:.1f})\n")
    print(f"| Median (range) of {runs} runs | outbox | {peer.name} |\n|---|---:|---:|")
    figures = list(results[OUTBOX][0])
    for figure in figures:
        cells = (summary([result[figure] for result in results[product]]) for product in results)
        print(f"| {figure} | {' | '.join(cells)} |")
    ratios = [ours[figures[0]] / theirs[figures[0]] for ours, theirs in zip(*results.values(), strict=True)]
    print(f"| Ratio of {figures[0]} | {summary(ratios)} | |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", choices=CLIENTS, help="measure only this client")
    parser.add_argument("--runs", type=int, default=5, help="runs of each product (default: 5)")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    with postgres_server() as server:
        for client in [options.client] if options.client else CLIENTS:
            program, peer, backlogs = CLIENTS[client]
            for concurrency, jobs in backlogs.items():
                measure = partial(throughput, server, program, concurrency=concurrency, jobs=jobs)
                compare(f"{client}: {jobs} jobs, concurrency {concurrency}", measure, peer, options.runs)
            compare(f"{client}: idle latency", partial(latency, server, program), peer, options.runs)


if __name__ == "__main__":
    main()
