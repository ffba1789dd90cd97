"""One run of `outbox engine`. clients/ENGINE.md specifies the protocol."""

import json
import logging
import os
import subprocess
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import IO, cast

from ._api import WorkerError
from ._connection import Address
from ._engine_binary import INSTALL_FIX
from ._engine_options import PROTOCOL

log = logging.getLogger("outbox_client.engine")

_LEVELS = {"ERROR": logging.ERROR, "WARN": logging.WARNING, "INFO": logging.INFO}

# A forked process can keep a pipe open after the engine has exited, so the end of its output may never come.
_OUTPUT_TIMEOUT = 10.0

# Takes the number of the request, and the error if due work is left.
type OnDrained = Callable[[int, str | None], None]


class EngineProcess:
    def __init__(self, binary: str, request: bytes, on_drained: OnDrained) -> None:
        self._binary, pipe = binary, subprocess.PIPE
        try:
            # In its own session, the engine misses a Ctrl-C that comes before it can ignore the signal.
            self._popen = subprocess.Popen(
                [binary, "engine"], stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
            )
        except OSError as error:
            raise WorkerError(f"cannot run {binary}: {error.strerror}; {INSTALL_FIX}") from None
        self._stdin = cast(IO[bytes], self._popen.stdin)
        self._response = b""
        self.last_log_line = ""
        self._refusal: str | None = None
        self._has_responded = threading.Event()
        self._logger = threading.Thread(target=self._forward_log, daemon=True)
        self._reader = threading.Thread(target=self._exchange, args=[request, on_drained], daemon=True)
        self._reader.start()
        self._logger.start()

    @property
    def exit_code(self) -> int | None:
        return self._popen.poll()

    def wait_until_ready(self, timeout: float) -> Address | None:
        """Returns `None` if the engine is still starting. Raises `WorkerError` if it cannot start."""
        if not self._has_responded.wait(timeout) and self.exit_code is None:
            return None
        self._has_responded.wait(_OUTPUT_TIMEOUT)
        with suppress(LookupError, TypeError, ValueError):
            response = json.loads(self._response)
            if "error" in response:
                raise WorkerError(f"cannot start the engine: {response['error']['message']}")
            if response["protocol"] == PROTOCOL:
                return Address(response["url"])
        # Without a response, only the exit code shows the cause.
        self.stop(0 if self._response else _OUTPUT_TIMEOUT)
        if self._response or self.exit_code in (0, 2):
            raise WorkerError(
                f"cannot start the engine: {self._binary} is too old, or is another program; {INSTALL_FIX}"
            )
        raise WorkerError(f"cannot start the engine: {self.describe_exit()}")

    def request_drain(self, request: int) -> None:
        self._send(json.dumps({"drain": request}))

    def refusal(self) -> str | None:
        """Returns the error with which the running engine has exited, if a restart would not help."""
        if (self.exit_code or 0) > 0:
            self._reader.join(_OUTPUT_TIMEOUT)
        return self._refusal

    def describe_exit(self) -> str:
        self._wait_for_log()
        code = self.exit_code or 0
        text = f"it was killed by signal {-code}" if code < 0 else f"it exited with code {code}"
        return f"{text} after logging: {self.last_log_line}" if code > 0 and self.last_log_line else text

    def stop(self, timeout: float) -> None:
        """Kills the engine if it has not stopped within the timeout."""
        # Closing the pipe is not enough while a forked process has a copy.
        self._send("")
        with suppress(subprocess.TimeoutExpired):
            self._popen.wait(timeout)
        self._popen.kill()
        with suppress(subprocess.TimeoutExpired):
            self._popen.wait(_OUTPUT_TIMEOUT)
        self._wait_for_log()
        with suppress(OSError):
            self._stdin.close()

    def _send(self, line: str) -> None:
        # An engine that does not read its input must not block the write.
        with suppress(OSError, ValueError):
            if self.exit_code is None:
                os.set_blocking(self._stdin.fileno(), False)
                os.write(self._stdin.fileno(), f"{line}\n".encode())

    def _wait_for_log(self) -> None:
        # The log does not explain a kill, so it must not delay the restart.
        if (code := self.exit_code) is not None and code >= 0:
            self._logger.join(_OUTPUT_TIMEOUT)

    def _exchange(self, request: bytes, on_drained: OnDrained) -> None:
        with suppress(OSError, ValueError):  # The engine has exited, and its output or exit code tells why.
            self._stdin.write(request)
            self._stdin.flush()
        with cast(IO[bytes], self._popen.stdout) as stdout:
            self._response = stdout.readline()
            self._has_responded.set()
            for line in stdout:
                with suppress(LookupError, TypeError, ValueError):  # The log also has any other reply.
                    reply = json.loads(line)
                    if "drained" in reply:
                        on_drained(reply["drained"], reply["error"] and reply["error"]["message"])
                    elif reply["error"]["code"] == "configuration":
                        self._refusal = reply["error"]["message"]

    def _forward_log(self) -> None:
        with cast(IO[bytes], self._popen.stderr) as stderr:
            for line in stderr:
                level, text = _parse_log_line(line.decode(errors="replace").strip())
                if text:
                    self.last_log_line = text
                    # The engine's log must be read, so a faulty log filter must not end this loop.
                    with suppress(Exception):
                        log.log(level, "%s", text)


def _parse_log_line(line: str) -> tuple[int, str]:
    try:
        fields = json.loads(line)
        level, message = _LEVELS.get(fields.pop("level").upper(), logging.DEBUG), fields.pop("message")
    except AttributeError, LookupError, TypeError, ValueError:
        return logging.WARNING, line
    details = " ".join(
        f"{name}={value!r}" for name, value in fields.items() if name not in ("timestamp", "target")
    )
    return level, f"{message}: {details}" if details else str(message)
