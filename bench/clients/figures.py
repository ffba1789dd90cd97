"""Reads CPU times, and summarises the values of several runs."""

import os
import statistics
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path


def summary(values: Sequence[float]) -> str:
    median = statistics.median(values)
    style = ",.0f" if median >= 100 else ".2f"
    return f"{median:{style}} ({min(values):{style}} to {max(values):{style}})"


def own_cpu(pid: int) -> float:
    """Returns the CPU time in microseconds of a process and of its children that have exited."""
    ticks = sum(map(int, process_status(pid)[11:15]))
    return ticks * 1e6 / os.sysconf("SC_CLK_TCK")


def children_cpu(parents: Collection[int]) -> float:
    total = 0.0
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with suppress(FileNotFoundError, ProcessLookupError):
            if int(process_status(pid)[1]) in parents:
                total += own_cpu(pid)
    return total


def process_status(pid: int) -> list[str]:
    """Returns the fields of /proc/PID/stat that follow the command name."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
