"""A scripted worker API, for responses that a real relay does not produce on demand."""

import json
import select
import threading
import time
import uuid
from collections import Counter
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# A 404 without the relay's error body, as a proxy returns while it has no route.
PROXY_404 = object()

# The connection closes instead of returning the response.
LOST_RESPONSE = object()


class MockRelay:
    def __init__(self, tls=None):
        # Each request as (action, fields). Each item of a report counts as a request.
        self.requests = []
        self.paths = set()
        # For each action, the next responses. A string is an item's status, and a number is an HTTP status.
        # The last response is repeated.
        self.responses = {}
        self.location = "/"
        # The seconds that a report takes.
        self.latency = 0
        # The seconds that a probe of an engine takes. With None, probes fail.
        self.probe_latency = 0
        self.finished_probes = 0
        # While this is clear, a claim that has taken jobs does not return them.
        self.may_return_jobs = threading.Event()
        self.may_return_jobs.set()
        self.withdrawn_claims = 0
        # The same for the claim in an ack.
        self.may_return_jobs_with_ack = threading.Event()
        self.may_return_jobs_with_ack.set()
        # For each request that reports outcomes, its field `claim` or None.
        self.report_claims = []
        # A relay may ignore that field although it has jobs.
        self.ignores_claim_in_ack = False
        # A queue that gets a new job for each one that is claimed.
        self.endless_queue = None
        # By queue, the largest number of jobs that were claimed and not yet reported.
        self.max_leases = Counter()
        self._leases = {}
        # Each report as (number of items, bytes).
        self.report_sizes = []
        # The items of the reports that have been answered with statuses.
        self.answered = []
        # The actions of the requests that were sent on dropped connections.
        self.dropped = []
        self.dropped_at = 0
        self._jobs, self._lock = [], threading.RLock()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.relay = self
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=[0.02], daemon=True).start()

    def close(self):
        self.may_return_jobs.set()
        self.may_return_jobs_with_ack.set()
        self._server.shutdown()
        self._server.server_close()

    def add_job(self, job_type, **fields):
        job_id = str(uuid.uuid4())
        job = {"id": job_id, "token": f"{job_id}.1", "queue": "mail", "event_type": job_type, "payload": {}}
        job |= {"attempt": 1, "max_attempts": 6, "lost_count": 0, "lease_seconds": 60, "headers": {}}
        job |= {"aggregate_type": "User", "aggregate_id": "42", "created_at": "2027-01-05T09:00:00.25Z"}
        # No claim waits this long, so by default the lease begins when the worker reads the response.
        job["lease_offset_seconds"] = 3600
        with self._lock:
            self._jobs.append(job | fields)
        return job_id

    def add_job_with_due_heartbeat(self, job_type, remaining_lease=40):
        """Backdates the lease, as if the claim's response were old. Call this before the worker starts."""
        return self.add_job(job_type, lease_seconds=60, lease_offset_seconds=remaining_lease - 60)

    def has_unclaimed_jobs(self):
        return bool(self._jobs)

    def sent(self, action):
        return [fields for name, fields in self.requests if name == action]

    def drop_connections(self):
        """Ignores all further requests on the open connections, as a firewall does after an idle timeout."""
        self.dropped_at = time.monotonic()

    def take_jobs(self, queue, count, is_withdrawn=lambda: False):
        with self._lock:
            # With this check inside the lock, a dead worker cannot take a job that was added after its death.
            if is_withdrawn():
                return []
            jobs = [job for job in self._jobs if job["queue"] == queue][:count]
            for job in jobs:
                self._jobs.remove(job)
                self._leases[job["token"]] = queue
                if queue == self.endless_queue:
                    self.add_job(job["event_type"], queue=queue)
            self.max_leases |= Counter(self._leases.values())
            return jobs

    def end_leases(self, results):
        with self._lock:
            for result in results:
                if result["status"] != "busy":
                    self._leases.pop(result["token"], None)

    def next_response(self, action, fields):
        with self._lock:
            self.requests.append((action, fields))
            responses = self.responses.get(action, ["ok"])
            return responses.pop(0) if len(responses) > 1 else responses[0]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self._connected_at = time.monotonic()
        with suppress(OSError):  # The worker has closed the connection.
            super().handle()

    def do_HEAD(self):
        """Answers a probe."""
        relay = self.server.relay
        if relay.probe_latency is None:
            self.close_connection = True
            return
        time.sleep(relay.probe_latency)
        relay.finished_probes += 1
        self._respond(200, "")

    def do_POST(self):
        relay, action = self.server.relay, self.path.rsplit("/", 1)[1]
        relay.paths.add(self.path)
        size = int(self.headers["Content-Length"])
        body = json.loads(self.rfile.read(size))
        if self.path == "/":
            self.do_HEAD()
            return
        if self._connected_at < relay.dropped_at:
            relay.dropped.append(action)
            return
        if action not in ("claim", "heartbeat"):
            relay.report_claims.append(body.get("claim"))
        items = [body] if action == "claim" else body["jobs"]
        responses = [relay.next_response(action, item) for item in items]
        failure = next((response for response in responses if not isinstance(response, str)), None)
        if failure is PROXY_404:
            self._respond(404, "<h1>Not Found</h1>")
        elif failure is LOST_RESPONSE:
            self.close_connection = True
        elif failure:
            error = {"code": "scripted", "message": f"rejected {self.headers['Authorization']}"}
            self._respond(failure, json.dumps({"error": error}))
        elif action == "claim":
            self._wait_for_jobs(self.path.split("/")[-2], body)
        else:
            relay.report_sizes.append((len(items), size))
            time.sleep(relay.latency)
            pairs = zip(items, responses, strict=True)
            results = [{"token": item["token"], "status": status} for item, status in pairs]
            response = {"results": results}
            if action != "heartbeat":
                relay.end_leases(results)
            if claim := body.get("claim"):
                is_ignored = relay.ignores_claim_in_ack or "busy" in responses
                response["jobs"] = [] if is_ignored else relay.take_jobs(claim["queue"], claim["max"])
                relay.may_return_jobs_with_ack.wait()
            self._respond(200, json.dumps(response))
            relay.answered.extend(items)

    def _wait_for_jobs(self, queue, claim):
        def is_withdrawn(timeout=0):
            return bool(select.select([self.connection], [], [], timeout)[0])

        relay = self.server.relay
        while not (jobs := relay.take_jobs(queue, claim["max"], is_withdrawn)) and claim["wait_seconds"]:
            if is_withdrawn(0.02):
                relay.withdrawn_claims += 1
                self.close_connection = True
                return
        relay.may_return_jobs.wait()
        self._respond(200, json.dumps({"jobs": jobs}))

    def _respond(self, status, body):
        data = body.encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Location", self.server.relay.location)
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_):
        pass
