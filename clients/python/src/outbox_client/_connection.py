"""HTTP connections to a relay.

They use http.client, which neither follows redirects nor reads proxy settings from the environment. The
bearer token therefore goes only to the configured address.
"""

import http.client
import re
import socket
import ssl
import time
from contextlib import suppress
from urllib.parse import quote, urlsplit

REQUEST_TIMEOUT = 10.0

# A firewall may silently drop an idle connection, and the next request on it would wait for its timeout.
_IDLE_TIMEOUT = 4.0

# Detects a dropped connection during a long poll. macOS calls the first option TCP_KEEPALIVE.
_KEEPALIVE_OPTIONS = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 3, "TCP_KEEPCNT": 3}

NETWORK_ERRORS = (OSError, http.client.HTTPException)


class Address:
    def __init__(self, url: str) -> None:
        # This error omits the URL, which may contain a secret.
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or re.search(r"[@?#\s]", url):
            raise ValueError(
                "url: must be like http://127.0.0.1:9466, without credentials or a query; "
                "pass a bearer token as token, and a database's URL as database"
            )
        self.url, self.prefix = url.rstrip("/"), quote(parts.path.rstrip("/"), safe="/%")
        self._tls = ssl.create_default_context() if parts.scheme == "https" else None
        self._host, self._port = parts.hostname, parts.port or (443 if self._tls else 80)

    def connect(self, timeout: float) -> http.client.HTTPConnection:
        connection = (
            http.client.HTTPSConnection(self._host, self._port, timeout=timeout, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(self._host, self._port, timeout=timeout)
        )
        connection.connect()
        with suppress(OSError):
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for name, value in _KEEPALIVE_OPTIONS.items():
                if hasattr(socket, name):
                    connection.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        return connection


class Relay:
    """What the connections to one relay share. An engine has an address only while it is running."""

    def __init__(self, address: Address | None, token: str | None) -> None:
        self.address, self.token = address, None if token is None else token.strip()
        self.has_accepted_a_request = False
        self.headers = {"Content-Type": "application/json"}
        if self.token is not None:
            if not isinstance(self.token, str) or not re.fullmatch(r"[ -~]+", self.token):
                raise ValueError("token: must be one line of printable ASCII, as in workers.token_file")
            self.headers["Authorization"] = f"Bearer {self.token}"


class Connection:
    """One thread's connection, which is opened again when necessary."""

    def __init__(self, relay: Relay) -> None:
        self._relay = relay
        self._http: http.client.HTTPConnection | None = None
        self._address: Address | None = None
        self._used_at = 0.0
        self._is_withdrawn = False

    def request(
        self, method: str, path: str, body: bytes | None, timeout: float, retry_body: bytes | None = None
    ) -> tuple[int, str]:
        """Returns the response's status and body, or raises one of `NETWORK_ERRORS`.

        `retry_body` replaces `body` if the request is sent a second time.
        """
        address = self._relay.address
        if address is None:
            raise ConnectionError("the engine is not running")
        path = address.prefix + path
        is_fresh = address is self._address and time.monotonic() - self._used_at < _IDLE_TIMEOUT
        if self._http and self._http.sock and is_fresh:
            # The server may have closed the connection while it was idle.
            with suppress(ConnectionError, ssl.SSLError):
                return self._send(self._http, method, path, body, timeout)
            body = retry_body or body
        self.close()
        self._http, self._address = address.connect(min(timeout, REQUEST_TIMEOUT)), address
        return self._send(self._http, method, path, body, timeout)

    def withdraw(self) -> None:
        """Ends a long poll from another thread, and fails later requests. A response still arrives."""
        self._is_withdrawn = True
        if (connection := self._http) and (sock := connection.sock):
            with suppress(OSError):
                # SSLSocket.shutdown would also stop decrypting.
                socket.socket.shutdown(sock, socket.SHUT_WR)

    def close(self) -> None:
        if self._http:
            self._http.close()

    def _send(
        self,
        connection: http.client.HTTPConnection,
        method: str,
        path: str,
        body: bytes | None,
        timeout: float,
    ) -> tuple[int, str]:
        try:
            if self._is_withdrawn:
                raise OSError("the worker is stopping")
            connection.sock.settimeout(timeout)
            connection.request(method, path, body, self._relay.headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except BaseException:
            connection.close()
            raise
        self._used_at = time.monotonic()
        return response.status, text
