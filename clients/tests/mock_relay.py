"""A scripted worker API, for responses that a real relay does not produce on demand."""

import json
import select
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class MockRelay:
    def __init__(self, tls=None):
        # Each request as (action, fields of the claim or of the first item).
        self.requests = []
        # For each action, the next responses. A string is an item's status, and a number is an HTTP status.
        # The last response is repeated.
        self.responses = {}
        self.location = "/"
        self._jobs, self._lock = [], threading.Lock()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.relay = self
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=[0.02], daemon=True).start()

    def close(self):
        self._server.shutdown()
        self._server.server_close()

    def add_job(self, job_type, **fields):
        job_id = str(uuid.uuid4())
        job = {"id": job_id, "token": f"{job_id}.1", "queue": "mail", "event_type": job_type, "payload": {}}
        job |= {"attempt": 1, "max_attempts": 6, "lost_count": 0, "lease_seconds": 60, "headers": {}}
        job |= {"aggregate_type": "User", "aggregate_id": "42", "created_at": "2027-01-05T09:00:00.25Z"}
        with self._lock:
            self._jobs.append(job | fields)
        return job_id

    def sent(self, action):
        return [fields for name, fields in self.requests if name == action]

    def take_jobs(self, count):
        with self._lock:
            jobs, self._jobs = self._jobs[:count], self._jobs[count:]
            return jobs

    def next_response(self, action, fields):
        with self._lock:
            self.requests.append((action, fields))
            responses = self.responses.get(action, ["ok"])
            return responses.pop(0) if len(responses) > 1 else responses[0]


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        relay, action = self.server.relay, self.path.rsplit("/", 1)[1]
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        response = relay.next_response(action, body if action == "claim" else body["jobs"][0])
        if isinstance(response, int):
            self._respond(response, {"error": {"message": f"rejected {self.headers['Authorization']}"}})
        elif action != "claim":
            self._respond(200, {"results": [{"token": body["jobs"][0]["token"], "status": response}]})
        else:
            while not (jobs := relay.take_jobs(body["max"])):
                if select.select([self.connection], [], [], 0.02)[0]:
                    return  # The worker has withdrawn the claim.
            self._respond(200, {"jobs": jobs})

    def _respond(self, status, body):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Location", self.server.relay.location)
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_):
        pass
