"""Measures fan-out and the delivery to customers' endpoints."""

import argparse
import os
import resource
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench.clients.figures import summary
from bench.clients.server import postgres_server

from . import measure
from .measure import ALL_FAULTS, ONE_QUEUE, TWO_TARGETS, Figures
from .outbox import Setup
from .receivers import Behaviour

type Variants = dict[str, Callable[[], Figures]]


def variants(setup: Setup, options: argparse.Namespace) -> Variants:
    """Returns the variants of the chosen benchmark. The first is the baseline."""
    faults = {"all healthy": (), "10% refuse, fail or hang": ALL_FAULTS, "10% hang": (Behaviour.HANG,)}
    drains: Variants = {
        "one queue": partial(measure.drain, setup, ONE_QUEUE, rows_per_event=1),
        "fan-out": partial(measure.drain, setup, TWO_TARGETS, rows_per_event=3),
    }
    backlogs: Variants = {"backlog": partial(measure.backlog, setup, options.endpoints)}
    if options.other_relay:
        other = replace(setup, binary=options.other_relay.resolve())
        backlogs["other relay"] = partial(measure.backlog, other, options.endpoints)
        drains["one queue, other relay"] = partial(measure.drain, other, ONE_QUEUE, rows_per_event=1)
    benchmarks: dict[str, Variants] = {
        "drain": drains,
        "isolation": {name: partial(measure.isolation, setup, kinds) for name, kinds in faults.items()},
        "burst": {f"{count:,} events": partial(measure.burst, setup, count) for count in (3000, 100_000)},
        "backlog": backlogs,
        "dead": {"100 dead endpoints": partial(measure.dead, setup, options.minutes)},
        "hosts": {name: partial(measure.hosts, setup, faults[name]) for name in list(faults)[:2]},
        "tenants": {f"{count:,} others": partial(measure.tenants, setup, count) for count in (10, 10_000)},
        "beside": {"idle": partial(measure.beside, setup, 0), "copying": partial(measure.beside, setup, 20)},
    }
    return benchmarks[options.benchmark]


def compare(variants: Variants, runs: int) -> None:
    """Alternates between the variants, and prints each figure and the ratio of the first one."""
    results: dict[str, list[Figures]] = {name: [] for name in variants}
    loads = []
    for run in range(runs):
        for name in reversed(variants) if run % 2 else variants:
            results[name].append(variants[name]())
            loads.append(os.getloadavg()[0])
    baseline = next(iter(results.values()))
    print(f"| Median (range) of {runs} runs | {' | '.join(results)} |\n|---|{'---:|' * len(results)}")
    for figure in baseline[0]:
        cells = (summary([result[figure] for result in column]) for column in results.values())
        print(f"| {figure} | {' | '.join(cells)} |")
    first = next(iter(baseline[0]))
    ratios = (
        summary([result[first] / base[first] for result, base in zip(column, baseline, strict=True)])
        for column in results.values()
    )
    print(f"| Ratio of {first} | {' | '.join(ratios)} |\n\nLoad average: {summary(loads)}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.routing", description=__doc__)
    benchmarks = ["drain", "isolation", "burst", "backlog", "dead", "hosts", "tenants", "beside"]
    parser.add_argument("benchmark", choices=benchmarks)
    parser.add_argument("engine", choices=["postgres", "sqlite"])
    parser.add_argument(
        "--relay", type=Path, default="target/release-lto/outbox", help="default: %(default)s"
    )
    parser.add_argument("--other-relay", type=Path, help="a second binary for `drain` or `backlog`")
    parser.add_argument("--runs", type=int, default=1, help="runs of each variant (default: 1)")
    parser.add_argument("--minutes", type=int, default=6, help="the duration of `dead` (default: 6)")
    parser.add_argument("--endpoints", type=int, default=100, help="for `backlog` (default: 100)")
    options = parser.parse_args()
    if min(options.runs, options.minutes, options.endpoints) < 1:
        parser.error("--runs, --minutes and --endpoints must be at least 1")
    for binary in filter(None, (options.relay, options.other_relay)):
        if not binary.is_file():
            parser.error(
                f"{binary} does not exist; build it with: cargo build --profile release-lto -p outbox-relay"
            )
    # Each receiver has a listening socket.
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    with postgres_server() if options.engine == "postgres" else nullcontext() as server:
        compare(variants(Setup(options.relay.resolve(), server), options), options.runs)


if __name__ == "__main__":
    main()
