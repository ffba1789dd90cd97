"""Child processes, and waiting for conditions."""

import itertools
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

# Only a test that is about to fail waits for this long.
TIMEOUT = 90


def wait_until(condition):
    deadline, interval = time.monotonic() + TIMEOUT, 0.02
    while not (result := condition()):
        assert time.monotonic() < deadline, "timed out waiting for a condition"
        time.sleep(interval)
        # A long wait polls less often, to save CPU time.
        interval = min(interval * 1.2, 0.2)
    return result


def _own_ports():
    """A port stays unbound until its server has started, so each pytest process cycles through its own."""
    index = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    ports = list(range(30000 + index, 32768, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))))
    # Another run of the tests may use the same range.
    random.SystemRandom().shuffle(ports)
    yield from itertools.cycle(ports)


_PORTS = _own_ports()


def free_port():
    """Avoids the ports of the Rust tests and of outgoing connections, which could take it in a restart."""
    while True:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", next(_PORTS)))
            except OSError:
                continue
            return probe.getsockname()[1]


class Process:
    def __init__(self, command, **options):
        self._name = command[0]
        self._log = tempfile.NamedTemporaryFile()  # noqa: SIM115
        self.popen = subprocess.Popen(command, stdout=self._log, stderr=subprocess.STDOUT, **options)

    @property
    def output(self):
        with open(self._log.name, encoding="utf-8", errors="replace") as log:
            return log.read()

    def wait_until(self, condition):
        """Fails as soon as the process has exited without meeting the condition."""

        def check():
            has_exited = self.popen.poll() is not None
            result = condition()
            assert result or not has_exited, f"{self._name} has exited"
            return result

        return wait_until(check)

    def wait_for(self, text):
        self.wait_until(lambda: text in self.output)

    def wait(self, timeout=TIMEOUT):
        return self.popen.wait(timeout)

    def stop(self):
        self.popen.terminate()
        return self.wait()

    def kill(self):
        self.popen.kill()
        self.popen.wait()

    def close(self):
        self.kill()
        # pytest shows this if the test has failed.
        print(f"--- {self._name}\n{self.output[-8000:]}")
        self._log.close()


def children_of(process):
    threads = Path(f"/proc/{process.popen.pid}/task").iterdir()
    return {int(pid) for thread in threads for pid in read(thread / "children").split()}


def engine_of(worker):
    """Returns the id of the worker's only child process."""
    (child,) = children_of(worker)
    return child


def freeze(pid):
    """Waits for the stop, because all threads keep running until one is scheduled to handle SIGSTOP."""
    os.kill(pid, signal.SIGSTOP)
    threads = Path(f"/proc/{pid}/task")
    wait_until(lambda: all("State:\tT" in read(thread / "status") for thread in threads.iterdir()))


def read(path):
    """Returns an empty text for a process or thread that has ended."""
    try:
        return path.read_text()
    except FileNotFoundError, ProcessLookupError:
        return ""


def is_running(pid):
    status = read(Path(f"/proc/{pid}/status"))
    return bool(status) and not any(state in status for state in ["State:\tZ", "State:\tX"])
