"""The Python client reads every form of HTTP response that a proxy may send."""

import http.client
import socket
from contextlib import closing

import pytest

from outbox_client._connection import Address, Connection, Relay
from processes import TIMEOUT

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKS = b"2\r\nbo\r\n2\r\ndy\r\n0\r\n\r\n"


def exchange(response, method="POST"):
    """Returns the status, the body, and whether the connection can be reused."""
    client, server = socket.socketpair()
    address, opened = Address("http://relay"), http.client.HTTPConnection("relay")
    opened.sock, address.connect = client, lambda _: opened
    with server, closing(Connection(Relay(address, None))) as connection:
        server.sendall(response)
        server.shutdown(socket.SHUT_WR)
        return *connection.request(method, "/", b"", TIMEOUT), opened.sock is not None


@pytest.mark.parametrize(
    ("response", "is_reusable"),
    [
        (OK + b"content-length: 4\r\ndate: today\r\n\r\nbody", True),
        (OK + b"Content-Length:4\r\n\r\nbody", True),
        (OK + b"Content-Length: 4\r\nConnection: keep-alive\r\n\r\nbody", True),
        (OK + b"Content-Length: 4\r\nConnection: close\r\n\r\nbody", False),
        (OK + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n" + CHUNKS, True),
        (OK + b"Content-Length: 4\r\nCookie: " + b"x" * 20_000 + b"\r\n\r\nbody", True),
        (OK + b"Date: today\r\n\r\nbody", False),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\nbody", False),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b"Content-Length: 4\r\n\r\nbody", True),
    ],
    ids=["plain", "no_space", "keep_alive", "close", "chunked", "long_head", "no_length", "1.0", "continue"],
)
def test_the_body_is_read_in_every_framing(response, is_reusable):
    assert exchange(response) == (200, "body", is_reusable)


def test_a_body_can_be_longer_than_the_buffer():
    assert exchange(OK + b"Content-Length: 20000\r\n\r\n" + b"x" * 20_000) == (200, "x" * 20_000, True)


def test_the_response_to_head_has_no_body():
    assert exchange(OK + b"Content-Length: 4\r\n\r\n", "HEAD") == (200, "", True)


def test_a_truncated_body_is_a_network_error():
    with pytest.raises(http.client.IncompleteRead):
        exchange(OK + b"Content-Length: 5\r\n\r\nbody")


@pytest.mark.parametrize(
    ("url", "host"),
    [
        ("http://relay:80/outbox", "relay"),
        ("http://relay:9466", "relay:9466"),
        ("http://[fe80::1%eth0]:9466", "[fe80::1]:9466"),
        ("http://bücher.example", "xn--bcher-kva.example"),
    ],
)
def test_the_host_header_names_the_urls_server(url, host):
    assert Address(url).host_header == host
