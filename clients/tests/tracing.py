"""An OTLP collector, and the setup of a traced program. As a program, this equals traced-worker.js."""

import asyncio
import sqlite3
import sys
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.common.trace_encoder import encode_spans
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult

from outbox_client import Outbox, Permanent, Snooze, enqueue_job
from outbox_client.opentelemetry import instrument


class Collector(ThreadingHTTPServer):
    """Also serves as a webhook, at any other path, whose first request fails and whose others wait."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Request)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.spans, self.webhooks = [], []
        self.may_accept_webhook = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def named(self, name):
        return sorted((span for span in self.spans if span.name == name), key=lambda s: s.end_time_unix_nano)

    def close(self):
        self.may_accept_webhook.set()
        self.shutdown()
        self.server_close()


class Request(BaseHTTPRequestHandler):
    def do_POST(self):
        body, status = self._body(), 200
        if self.path == "/v1/traces":
            for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
                self.server.spans.extend(span for scope in resource.scope_spans for span in scope.spans)
        else:
            status = 200 if self.server.webhooks else 500
            self.server.webhooks.append(self.headers)
            if status == 200:
                self.server.may_accept_webhook.wait()
        self.send_response(status)
        self.send_header("content-length", "0")
        self.end_headers()

    def _body(self):
        if "content-length" in self.headers:
            return self.rfile.read(int(self.headers["content-length"]))
        body = b""
        while (chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)) != b"\r\n":
            body += chunk[:-2]
        return body


def attributes(span):
    return {item.key: getattr(item.value, item.value.WhichOneof("value")) for item in span.attributes}


def start_tracing(collector_url):
    class Exporter(SpanExporter):
        def export(self, spans):
            urlopen(f"{collector_url}/v1/traces", encode_spans(spans).SerializeToString()).close()
            return SpanExportResult.SUCCESS

    provider = TracerProvider()
    # Spans are exported only at exit.
    provider.add_span_processor(BatchSpanProcessor(Exporter(), schedule_delay_millis=3_600_000))
    trace.set_tracer_provider(provider)
    instrument()
    return trace.get_tracer("test")


def run_worker(url, token, collector_url):
    app = Outbox(url=url, token=token)

    @app.job(queue="mail")
    def plain(_):
        pass

    @app.job(queue="mail")
    async def chain(headers, job):
        await asyncio.sleep(0.01)
        with closing(sqlite3.connect("outbox.db", timeout=30)) as conn, conn:
            enqueue_job(conn, "next", "plain", job.id, headers=headers)

    @app.job(queue="mail")
    def fail(_):
        raise Permanent("s3cret")

    @app.job(queue="mail")
    async def snooze(_):
        raise Snooze(3600, "s3cret")

    @app.job(queue="mail", timeout=0.2)
    def slow(_, job):
        while not job.cancelled:
            time.sleep(0.01)

    with start_tracing(collector_url).start_as_current_span("worker"):
        app.run(concurrency=4)


if __name__ == "__main__":
    run_worker(*sys.argv[1:])
