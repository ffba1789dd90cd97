"""A client for the relay's worker API.

It uses http.client, which neither follows redirects nor reads proxy settings from the environment. The bearer
token therefore goes only to the configured address.
"""

import http.client
import json
import re
import socket
import ssl
from collections import deque
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlsplit

from ._decode import decode_response

REQUEST_TIMEOUT = 10.0

_CLAIM_WAIT = 30

_FIXES = {
    401: "pass a token from the relay's workers.token_file",
    404: "check the URL, and set workers = true for the queue in the relay's configuration",
}
_DEFAULT_FIX = "check that the URL is the address of the relay's worker API; redirects are not followed"


class WorkerError(Exception):
    """The relay rejected the worker, or the worker stopped without recording every outcome."""


class Unavailable(Exception):
    """A request failed, but may succeed if it is repeated."""


class Api:
    def __init__(self, url: str, token: str | None) -> None:
        # These errors omit the values, which may contain secrets.
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or re.search(r"[@?#\s]", url):
            raise ValueError(
                "url: must be like http://127.0.0.1:9466, without credentials or a query; "
                "pass a bearer token as token"
            )
        self._url, self._prefix = url, quote(parts.path.rstrip("/"), safe="/%")
        self._tls = ssl.create_default_context() if parts.scheme == "https" else None
        self._host, self._port = parts.hostname, parts.port or (443 if self._tls else 80)
        self._headers = {"Content-Type": "application/json"}
        self._token = None if token is None else token.strip()
        if self._token is not None:
            if not isinstance(self._token, str) or not re.fullmatch(r"[ -~]+", self._token):
                raise ValueError("token: must be one line of printable ASCII; pass None to send no token")
            self._headers["Authorization"] = f"Bearer {self._token}"
        self._idle: deque[http.client.HTTPConnection] = deque()
        self._claim_socket: socket.socket | None = None
        self._claims_ended = False

    def claim(self, queue: str, fields: dict[str, object]) -> list[dict[str, Any]]:
        path, body = f"/v1/queues/{quote(queue, safe='')}/claim", {**fields, "wait_seconds": _CLAIM_WAIT}
        return self._post(path, body, _CLAIM_WAIT + REQUEST_TIMEOUT, "jobs")

    def report(self, action: str, item: dict[str, object], timeout: float = REQUEST_TIMEOUT) -> str:
        return str(self._post(f"/v1/jobs/{action}", {"jobs": [item]}, timeout, "results")[0]["status"])

    def end_claims(self) -> None:
        """Withdraws a waiting claim. Only the sending side closes, so jobs already sent still arrive."""
        self._claims_ended = True
        if claim_socket := self._claim_socket:
            with suppress(OSError):
                # SSLSocket.shutdown would also stop decrypting.
                socket.socket.shutdown(claim_socket, socket.SHUT_WR)

    def close(self) -> None:
        while connection := self._take_idle():
            connection.close()

    def _post(self, path: str, body: object, timeout: float, key: str) -> list[dict[str, Any]]:
        try:
            status, text = self._exchange(path, json.dumps(body).encode(), timeout, is_claim=key == "jobs")
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(self._describe(path, f"failed: {type(error).__name__}: {error}")) from None
        with suppress(LookupError, RecursionError, TypeError, ValueError):
            if status == 200:
                return list(decode_response(text)[key])
        cause = f"returned HTTP {status}"
        with suppress(LookupError, TypeError, ValueError):
            cause += f" ({json.loads(text)['error']['message']})"
        if status >= 500 or status in (408, 429):
            raise Unavailable(self._describe(path, cause))
        raise WorkerError(self._describe(path, f"{cause}; {_FIXES.get(status, _DEFAULT_FIX)}"))

    def _describe(self, path: str, cause: str) -> str:
        if self._token:
            cause = cause.replace(self._token, "[token]")
        return f"POST {self._url.rstrip('/')}{path} {cause}"

    def _exchange(self, path: str, body: bytes, timeout: float, is_claim: bool) -> tuple[int, str]:
        if connection := self._take_idle():
            # The server may have closed the connection while it was idle.
            with suppress(ConnectionError, ssl.SSLError):
                return self._send(connection, path, body, timeout, is_claim)
        if self._tls:
            connection = http.client.HTTPSConnection(self._host, self._port, context=self._tls)
        else:
            connection = http.client.HTTPConnection(self._host, self._port)
        return self._send(connection, path, body, timeout, is_claim)

    def _send(
        self, connection: http.client.HTTPConnection, path: str, body: bytes, timeout: float, is_claim: bool
    ) -> tuple[int, str]:
        try:
            if connection.sock is None:
                connection.timeout = min(timeout, REQUEST_TIMEOUT)
                connection.connect()
            connection.sock.settimeout(timeout)
            if is_claim:
                self._claim_socket = connection.sock
                if self._claims_ended:
                    raise ConnectionAbortedError("the worker is stopping")
            connection.request("POST", self._prefix + path, body, self._headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except BaseException:
            connection.close()
            raise
        finally:
            if is_claim:
                self._claim_socket = None
        self._idle.append(connection)
        return response.status, text

    def _take_idle(self) -> http.client.HTTPConnection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None
