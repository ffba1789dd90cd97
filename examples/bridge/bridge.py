"""Forwards the HTTP sink's requests to a broker. See examples/bridge/README.md.

Redis stands in for your broker. To use another one, replace the class Broker.
"""

import argparse
import logging
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import redis

# These describe the request, not the event. In particular, credentials must not reach the broker's consumers.
REQUEST_HEADERS = {
    "accept",
    "authorization",
    "content-length",
    "host",
    "user-agent",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
}

log = logging.getLogger("bridge")


# docs: begin
class Broker:
    """Calls the broker's client library, from several threads. Any exception results in a 503."""

    MAX_PAYLOAD_BYTES = 1_000_000

    def __init__(self, url: str) -> None:
        self.client = redis.from_url(url, socket_connect_timeout=5, socket_timeout=5, max_connections=1024)

    def check(self) -> None:
        self.client.ping()

    def publish(self, destination: str, headers: dict[str, str], payload: bytes | None) -> HTTPStatus:
        if len(payload or b"") > self.MAX_PAYLOAD_BYTES:
            return HTTPStatus(413)
        if "payload" in headers:  # The stream entry needs this name for the payload.
            return HTTPStatus(422)
        fields: dict[Any, Any] = headers if payload is None else {**headers, "payload": payload}
        # This waits for the acknowledgement, and returns None if the stream does not exist.
        entry_id = self.client.xadd(destination, fields, nomkstream=True)
        return HTTPStatus(204 if entry_id else 404)
        # docs: end


class Server(ThreadingHTTPServer):
    # The sink opens up to `concurrency` connections at once. Python's default backlog is only 5.
    request_queue_size = 1024

    def __init__(self, port: int, broker: Broker) -> None:
        # Requests are not authenticated, so only local processes may connect.
        super().__init__(("127.0.0.1", port), Handler)
        self.broker = broker


class Handler(BaseHTTPRequestHandler):
    server: Server
    # The default, HTTP/1.0, needs a new connection and a new thread for each event.
    protocol_version = "HTTP/1.1"

    def do_HEAD(self) -> None:
        try:
            self.server.broker.check()
            status = HTTPStatus.NO_CONTENT
        except Exception as error:
            log.warning("cannot reach the broker: %s: %s", type(error).__name__, error)
            status = HTTPStatus.SERVICE_UNAVAILABLE
        self.respond(status)

    def do_POST(self) -> None:
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        if "content-length" not in self.headers or len(body) < length:
            # The relay stopped in the middle of the request. It will send the event again.
            self.close_connection = True
            return
        try:
            status = self.forward(body)
            cause = status.phrase
        except Exception as error:
            status, cause = HTTPStatus.SERVICE_UNAVAILABLE, f"{type(error).__name__}: {error}"
        if status != HTTPStatus.NO_CONTENT:
            log.warning("cannot publish event %s: %s", self.headers["webhook-id"], cause)
        self.respond(status)

    def forward(self, body: bytes) -> HTTPStatus:
        # http.server decodes headers as Latin-1, but the relay sends UTF-8.
        headers = {
            name.lower(): value.encode("latin-1").decode()
            for name, value in self.headers.items()
            if name.lower() not in REQUEST_HEADERS
        }
        destination = headers.pop("outbox-destination", None)
        if destination is None:
            log.warning("an event has no destination: set `destination` on its queue")
            return HTTPStatus.NOT_FOUND
        is_tombstone = "content-type" not in headers
        return self.server.broker.publish(destination, headers, None if is_tombstone else body)

    def respond(self, status: HTTPStatus) -> None:
        self.send_response_only(status)
        if status != HTTPStatus.NO_CONTENT:
            self.send_header("content-length", "0")
        self.end_headers()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int, help="the port to listen on, at 127.0.0.1")
    parser.add_argument("url", help="the broker's URL")
    arguments = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    with Server(arguments.port, Broker(arguments.url)) as server:
        log.info("listening on 127.0.0.1:%d", server.server_port)
        server.serve_forever()


if __name__ == "__main__":
    main()
