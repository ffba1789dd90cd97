"""HTTP connections to a relay.

They neither follow redirects nor read proxy settings from the environment. The bearer token therefore goes
only to the configured address.

http.client opens the connections, and reads any response that is not a plain success. It does not handle the
rest, because its code for headers would take about half of the CPU time of a worker with short jobs.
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

# The head of a successful response that keeps the connection open. The group is the length of its body.
_PLAIN_HEAD = re.compile(
    rb"HTTP/1\.1 200 OK\r\n"
    rb"(?:content-length: (\d{1,10})\r\n|(?!content-length|transfer-encoding|connection)[^\r\n]+\r\n)+\r\n",
    re.IGNORECASE,
)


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
        default_port = 443 if self._tls else 80
        self._host, self._port = parts.hostname, parts.port or default_port
        name = (
            f"[{self._host.partition('%')[0]}]" if ":" in self._host else self._host.encode("idna").decode()
        )
        self.host_header = name if self._port == default_port else f"{name}:{self._port}"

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
        self.accepts_claim_in_ack = True
        self.headers = "Accept-Encoding: identity\r\nContent-Type: application/json\r\n"
        if self.token is not None:
            if not isinstance(self.token, str) or not re.fullmatch(r"[ -~]+", self.token):
                raise ValueError("token: must be one line of printable ASCII; pass None to send no token")
            self.headers += f"Authorization: Bearer {self.token}\r\n"


class Connection:
    """One thread's connection, which is opened again when necessary."""

    def __init__(self, relay: Relay) -> None:
        self._relay = relay
        self._http: http.client.HTTPConnection | None = None
        self._address: Address | None = None
        self._used_at = 0.0
        self._is_withdrawn = False

    def request(
        self, method: str, path: str, body: bytes, timeout: float, retry_body: bytes = b""
    ) -> tuple[int, str]:
        """Returns the response's status and body, or raises one of `NETWORK_ERRORS`.

        `retry_body` replaces `body` if the request is sent a second time.
        """
        address = self._relay.address
        if address is None:
            raise ConnectionError("the engine is not running")
        head = f"{method} {address.prefix}{path} HTTP/1.1\r\nHost: {address.host_header}\r\n"
        is_fresh = address is self._address and time.monotonic() - self._used_at < _IDLE_TIMEOUT
        if self._http and self._http.sock and is_fresh:
            # The server may have closed the connection while it was idle.
            with suppress(ConnectionError, ssl.SSLError):
                return self._send(self._http, method, head, body, timeout)
            body = retry_body or body
        self.close()
        self._http, self._address = address.connect(min(timeout, REQUEST_TIMEOUT)), address
        return self._send(self._http, method, head, body, timeout)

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
        self, connection: http.client.HTTPConnection, method: str, head: str, body: bytes, timeout: float
    ) -> tuple[int, str]:
        try:
            if self._is_withdrawn:
                raise OSError("the worker is stopping")
            connection.sock.settimeout(timeout)
            head += f"{self._relay.headers}Content-Length: {len(body)}\r\n\r\n"
            connection.sock.sendall(head.encode() + body)
            status, data = _read_response(connection, method)
        except BaseException:
            connection.close()
            raise
        self._used_at = time.monotonic()
        return status, data.decode(errors="replace")


def _read_response(connection: http.client.HTTPConnection, method: str) -> tuple[int, bytes]:
    with http.client.HTTPResponse(connection.sock, method=method) as response:
        if method != "HEAD" and (head := _PLAIN_HEAD.match(response.fp.peek())) and head[1]:
            length = int(head[1])
            data = response.fp.read(head.end() + length)[head.end() :]
            if len(data) < length:
                raise http.client.IncompleteRead(data, length - len(data))
            return 200, data
        response.begin()
        data = response.read()
    if response.will_close:
        connection.close()
    return response.status, data
