"""A customer's server, which verifies each webhook and prints it.

Usage: python customer.py PORT SECRET
"""

import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

from standardwebhooks import Webhook, WebhookVerificationError

port, webhook = int(sys.argv[1]), Webhook(sys.argv[2])
# A real server stores these ids in its database, in the transaction that applies the event.
processed_ids: set[str] = set()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        try:
            event = webhook.verify(body, dict(self.headers))
        except WebhookVerificationError:
            self.send_error(HTTPStatus.UNAUTHORIZED)
            return
        if self.headers["webhook-id"] not in processed_ids:
            processed_ids.add(self.headers["webhook-id"])
            print(f"verified {event['type']} for order {event['order']}", flush=True)
        self.send_response(HTTPStatus.NO_CONTENT)
        self.end_headers()


with HTTPServer(("127.0.0.1", port), Receiver) as server:
    print(f"listening on port {port}", flush=True)
    server.serve_forever()
