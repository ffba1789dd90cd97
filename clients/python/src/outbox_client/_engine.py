"""Keeps a private relay running for as long as the worker needs it."""

import threading
import time
from collections.abc import Callable
from contextlib import closing

from ._api import WorkerError
from ._claimed import log
from ._connection import NETWORK_ERRORS, REQUEST_TIMEOUT, Address, Connection, Relay
from ._engine_binary import find_binary
from ._engine_options import EngineOptions, describe_worker
from ._engine_process import EngineProcess, OnDrained

_POLL_INTERVAL = 0.2

# A frozen engine looks like one that waits for its database, so both are replaced after this time.
_START_TIMEOUT = 60.0

# A probe does not need the database.
_PROBE_INTERVAL = 3.0
# The timeouts of consecutive probes, all of which must fail. A slow engine gets as long as for any request.
# The first probe also times out if this whole process was suspended, so a second one confirms it.
_PROBE_TIMEOUTS = (REQUEST_TIMEOUT, 3.0)

_MIN_RESTART_DELAY = 0.1
_MAX_RESTART_DELAY = 2.0
# The limit for engines in a row that do not start, or do not run for the stable time.
_MAX_FAILURES = 7
_STABLE_TIME = 10.0


class Engine:
    """Sets the address of `relay`, and calls `on_ready` whenever there is a new one."""

    def __init__(
        self,
        options: EngineOptions,
        relay: Relay,
        on_ready: Callable[[], None],
        on_drained: OnDrained,
        on_error: Callable[[WorkerError], None],
    ) -> None:
        self._options, self._relay, self._on_ready, self._on_error = options, relay, on_ready, on_error
        self._stopping, self._stopped = threading.Event(), threading.Event()
        self._stop_deadline = 0.0
        self._on_drained = on_drained
        # The latest process that has become ready.
        self._served: EngineProcess | None = None
        self._failures = 0

    def run(self, queues: list[str], name: str) -> None:
        try:
            worker = describe_worker(name)
            binary = find_binary(self._options.binary)
            while (cause := self._run_process(binary, queues, worker)) and not self._stopping.is_set():
                if self._failures == _MAX_FAILURES:
                    # The restarts continue during the shutdown, in case outcomes can still be recorded.
                    self._on_error(WorkerError(f"cannot restart the engine, which keeps failing: {cause}"))
                else:
                    log.warning("restarting the engine: cause=%r", cause)
                if self._stopping.wait(
                    min(_MIN_RESTART_DELAY * 2 ** min(self._failures, 10), _MAX_RESTART_DELAY)
                ):
                    return
        finally:
            self._stopped.set()

    def request_drain(self, request: int) -> None:
        """Repeat the request, because a restart discards it."""
        if self._served:
            self._served.request_drain(request)

    def stop(self, timeout: float) -> None:
        """Kills the engine if it has not exited within the timeout."""
        self._stop_deadline = time.monotonic() + timeout
        self._stopping.set()
        # A probe that is in progress can delay the kill.
        self._stopped.wait(timeout + REQUEST_TIMEOUT)

    def _run_process(self, binary: str, queues: list[str], worker: dict[str, str]) -> str | None:
        """Returns why the process has ended, or `None` if the worker has stopped it."""
        process, stop_timeout = None, 0.0
        try:
            process = EngineProcess(
                binary, self._options.request(queues, self._relay.token, worker), self._on_drained
            )
            address = self._wait_until_ready(process)
            cause = self._serve(process, address) if address else "it is still waiting for the database"
            if self._stopping.is_set():
                stop_timeout = max(0, self._stop_deadline - time.monotonic()) if address else 0.0
                return None
            return cause
        except WorkerError as error:
            # A supervisor's SIGTERM kills an engine that has only just begun, and is no fault of the setup.
            was_killed = process and (process.exit_code or 0) < 0
            if not self._served and not was_killed:
                raise
            self._failures += 1
            return str(error)
        finally:
            self._relay.address = None
            if process:
                process.stop(stop_timeout)

    def _wait_until_ready(self, process: EngineProcess) -> Address | None:
        deadline = time.monotonic() + _START_TIMEOUT
        while not self._stopping.is_set() and time.monotonic() < deadline:
            if address := process.wait_until_ready(_POLL_INTERVAL):
                return address
        if not self._stopping.is_set() and not process.last_log_line:
            raise WorkerError(f"cannot start the engine: it did not respond for {_START_TIMEOUT:g} seconds")
        return None

    def _serve(self, process: EngineProcess, address: Address) -> str:
        self._served, self._relay.address = process, address
        self._on_ready()
        ready_at = probed_at = time.monotonic()
        failed_probes = 0
        with closing(Connection(self._relay)) as connection:
            while process.exit_code is None and failed_probes < len(_PROBE_TIMEOUTS):
                if self._stopping.wait(_POLL_INTERVAL):
                    break
                if time.monotonic() - probed_at >= _PROBE_INTERVAL:
                    probed_at = time.monotonic()
                    timeout = _PROBE_TIMEOUTS[failed_probes]
                    failed_probes = 0 if _responds(connection, timeout) else failed_probes + 1
                    if not failed_probes and probed_at - ready_at >= _STABLE_TIME:
                        self._failures = 0
        self._failures += 1
        if refusal := process.refusal():
            self._on_error(WorkerError(f"the engine cannot continue: {refusal}"))
        return "it does not respond" if process.exit_code is None else process.describe_exit()


def _responds(connection: Connection, timeout: float) -> bool:
    try:
        connection.request("HEAD", "/v1/openapi.json", None, timeout)
    except NETWORK_ERRORS:
        return False
    return True
