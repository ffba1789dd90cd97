"""Starts and controls the worker programs. worker.py describes their input and output."""

import json
import subprocess
import threading
from collections.abc import Sequence

from products import Product

RUN_TIMEOUT = 120


class WorkerProcess:
    def __init__(
        self,
        program: Sequence[str],
        product: Product,
        url: str,
        concurrency: int,
        warm_up_jobs: int,
        last_job: int,
        job_ms: int = 0,
    ) -> None:
        numbers = map(str, [concurrency, warm_up_jobs, last_job, job_ms])
        command = [*program, url, *numbers, *product.worker_arguments]
        # With a buffer, `select` would miss a line that was read together with the previous one.
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        assert self._process.stdin
        assert self._process.stdout
        self._input, self._output = self._process.stdin, self._process.stdout
        self.name, self.pid = product.name, self._process.pid
        self._watchdog = threading.Timer(RUN_TIMEOUT, self._process.kill)

    def __enter__(self) -> WorkerProcess:
        self._watchdog.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        # This closes the input, which ends the handlers that are still waiting.
        self._process.communicate()
        self._watchdog.cancel()

    def fileno(self) -> int:
        return self._output.fileno()

    def write_line(self) -> None:
        self._input.write(b"\n")

    def read_line(self) -> bytes:
        return self._require(self._output.readline())

    def read_last_line(self) -> bytes:
        """Reads through a buffer, because a long line takes seconds to read byte by byte."""
        with open(self.fileno(), "rb", closefd=False) as output:
            return self._require(output.readline())

    def _require(self, line: bytes) -> bytes:
        if line:
            return line
        raise RuntimeError(f"a worker of {self.name} failed, or did not finish its run in {RUN_TIMEOUT} s")


def start_times(workers: Sequence[WorkerProcess], jobs: range, min_jobs_each: int = 1) -> dict[int, float]:
    """Returns when each job started. Fails unless every job ran and every worker took part."""
    starts: dict[int, float] = {}
    for worker in workers:
        worker.write_line()
        own_starts = json.loads(worker.read_last_line())
        if len(own_starts) < min_jobs_each:
            raise RuntimeError(f"a worker of {worker.name} claimed no job during the measurement")
        starts |= {int(n): start for n, start in own_starts.items()}
    if missing := set(jobs) - set(starts):
        raise RuntimeError(f"{workers[0].name} did not run {len(missing)} of {len(jobs)} jobs")
    return starts
