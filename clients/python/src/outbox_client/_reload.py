"""Restarts a worker when its code changes, for development."""

import logging
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

from ._signals import DUPLICATE_INTERVAL

_POLL_INTERVAL = 0.3
_IGNORED_DIRECTORIES = ("__pycache__", "node_modules", "site-packages")

# The worker has its own session, so nothing else would stop it if the reloader is killed. This process reads
# a pipe that only the reloader holds open.
_WATCHDOG = "import os, signal, sys; sys.stdin.read(); os.kill(int(sys.argv[1]), signal.SIGTERM)"

log = logging.getLogger("outbox_client")


def run_with_reload(command: Sequence[str]) -> int:
    """Runs `command` until a signal arrives, and again when a Python file under this directory changes."""
    # The time at which each signal arrived.
    signals: list[float] = []

    def record_signal(*_: object) -> None:
        # The worker cannot recognise a duplicate, because signals are forwarded one poll apart.
        if not signals or time.monotonic() - signals[0] > DUPLICATE_INTERVAL:
            signals.append(time.monotonic())

    if sys.platform == "win32":
        sys.exit("cannot reload the worker on Windows; use WSL, or remove --reload")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, record_signal)
    while True:
        sources = _sources()
        code = _run_until_change(command, sources, signals)
        if not signals and _sources() == sources:
            log.error("the worker has exited, and restarts when a file changes: code=%d", code)
            while not signals and _sources() == sources:
                time.sleep(_POLL_INTERVAL)
        if signals:
            # SIGTERM kills a worker that is still importing its code. It has no jobs, so the stop is clean.
            if code == -signal.SIGTERM:
                return 0
            return 128 - code if code < 0 else code
        log.info("restarting the worker, because a file has changed")


def _run_until_change(command: Sequence[str], sources: dict[str, int], signals: list[float]) -> int:
    # In the terminal's session, the worker would get Ctrl-C twice, and a second signal ends it at once.
    worker = subprocess.Popen(command, start_new_session=True)
    watchdog = [sys.executable, "-IS", "-c", _WATCHDOG, str(worker.pid)]
    with subprocess.Popen(watchdog, stdin=subprocess.PIPE, start_new_session=True) as guard:
        sent = 0
        while worker.poll() is None:
            if sent < len(signals) or (not sent and _sources() != sources):
                worker.terminate()
                sent += 1
            time.sleep(_POLL_INTERVAL)
        guard.kill()
    return worker.returncode


def _sources() -> dict[str, int]:
    """Returns the modification time of each Python file."""
    times = {}
    for directory, children, files in os.walk("."):
        is_virtual_environment = "pyvenv.cfg" in files
        children[:] = [
            name
            for name in children
            if not (is_virtual_environment or name.startswith(".") or name in _IGNORED_DIRECTORIES)
        ]
        for path in (os.path.join(directory, name) for name in files if name.endswith(".py")):
            with suppress(OSError):  # An editor is replacing the file.
                times[path] = os.stat(path).st_mtime_ns
    return times
