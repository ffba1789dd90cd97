"""A worker for the HTTP API that docs/jobs/http.md describes. Usage: WORKER_TOKEN=TOKEN worker.py [RELAY_URL]

It needs only the standard library, and runs one job of the queue `mail` at a time. Python cannot interrupt a
thread, so a long `handle` function must check `stop` regularly. If you kill the worker, its job runs again
after the lease expires.
"""

import http.client
import json
import os
import sys
import threading
import time
import urllib.error
import urllib.request
from typing import Any

type Json = dict[str, Any]

API = (sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:9466") + "/v1"
HEADERS = {"Authorization": "Bearer " + os.environ["WORKER_TOKEN"]}


def handle(job: Json, stop: threading.Event) -> None:
    print("sending mail to", job["payload"]["to"], flush=True)


def post(path: str, body: Json, timeout: float) -> Any:
    """Returns the response, or None if the request should be repeated."""
    request = urllib.request.Request(API + path, json.dumps(body).encode(), HEADERS)
    try:
        with urllib.request.urlopen(request, timeout=timeout) as response:
            return json.load(response)
    except (OSError, http.client.HTTPException) as error:
        if isinstance(error, urllib.error.HTTPError) and error.code < 500:
            raise
        print("request failed:", error, flush=True)
        return None


def report(action: str, job: Json, **fields: object) -> Any:
    response = post(f"/jobs/{action}", {"jobs": [{"token": job["token"], **fields}]}, 10)
    return response and response["results"][0]["status"]


def send_heartbeats(job: Json, renewed_at: float, stop: threading.Event) -> None:
    lease, status = job["lease_seconds"], "ok"
    while not stop.wait(lease / 3 if status == "ok" else 1):
        status = report("heartbeat", job)
        if status in ("ok", "busy"):
            renewed_at = time.monotonic()
        elif status or time.monotonic() - renewed_at > lease:
            stop.set()


def run(job: Json, leased_at: float) -> None:
    if time.monotonic() - leased_at >= job["lease_seconds"]:
        report("snooze", job, delay_seconds=0)
        return
    stop = threading.Event()
    threading.Thread(target=send_heartbeats, args=(job, leased_at, stop), daemon=True).start()
    fields: Json
    try:
        handle(job, stop)
        action, fields = "ack", {}
    except Exception as error:
        action, fields = "nack", {"error": repr(error)[:1000]}
    if stop.is_set():
        action, fields = "snooze", {"delay_seconds": 0}
    while report(action, job, **fields) in (None, "busy"):
        time.sleep(1)
    stop.set()


while True:
    requested_at = time.monotonic()
    claim = post("/queues/mail/claim", {"wait_seconds": 30}, 40)
    if claim is None:
        time.sleep(1)
    elif claim["jobs"]:
        job = claim["jobs"][0]
        run(job, requested_at + job["lease_offset_seconds"])
