"""OpenTelemetry in both clients, and a trace that also has the relay's spans."""

import json
import sys
from contextlib import closing
from pathlib import Path

import pytest
from opentelemetry import trace
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status

from django_project import Project
from outbox_client import enqueue_job
from servers import TOKEN
from tracing import Collector, attributes

HERE = Path(__file__).parent
TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
TRACEPARENT = f"00-{TRACE}-{PARENT}-01"
INVALID = ["", "s3cret", f"00-{'0' * 32}-{PARENT}-01", f"ff{TRACEPARENT[2:]}", f"{TRACEPARENT}-more"]

PRODUCER = """
import sqlite3, sys, outbox_client, tracing

with tracing.start_tracing(sys.argv[1]).start_as_current_span("checkout"), sqlite3.connect(sys.argv[2]) as db:
    outbox_client.enqueue(db, "Order", "s3cret", "s3cret", event_type="plain", headers={"note": "s3cret"})
"""

DJANGO_SETTINGS = """
import sys
sys.path.append(%r)
from tracing import start_tracing
start_tracing(%r)
TASKS = {"default": {"BACKEND": "outbox_client.django.backend.OutboxBackend"}}
"""

DJANGO_TASKS = """
from django.tasks import task

@task
def first():
    second.enqueue()

@task
async def second():
    await third.aenqueue()

@task
def third():
    print("the chain has ended")
"""


@pytest.fixture
def collector():
    with closing(Collector()) as server:
        yield server


@pytest.fixture
def start_traced_worker(sqlite, collector, node_app, start):
    programs = {
        "python": [sys.executable, HERE / "tracing.py"],
        "typescript": ["node", node_app / "tests/traced-worker.js"],
    }
    return lambda name: start([*programs[name], sqlite.api, TOKEN, collector.url], cwd=sqlite.directory)


def test_one_trace_has_the_producer_each_send_and_the_handler(sqlite, collector, start, start_traced_worker):
    with open(sqlite.directory / "outbox.toml", "a") as config:
        config.write(f"""
            relay.shutdown_grace = "10m"
            tracing.endpoint = "{collector.url}"
            queues.default.fan_out = {{ hook = true, mail = true }}
            queues.hook = {{ sink = "hook", retry.initial = "10ms", lease = "1h", publish_timeout = "10m" }}
            sinks.hook = {{ type = "http", url = "{collector.url}/hook", allow_private_addresses = true }}
        """)
    relay, worker = sqlite.start_relay(), start_traced_worker("typescript")
    assert start([sys.executable, "-c", PRODUCER, collector.url, sqlite.path], cwd=HERE).wait() == 0
    worker.wait_until(lambda: sqlite.count("outbox_tasks WHERE queue = 'mail' AND status = 'PUBLISHED'"))
    assert worker.stop() == 0
    # The last send ends during the shutdown, so its span depends on the export at exit.
    relay.wait_until(lambda: len(collector.webhooks) == 2)
    relay.popen.terminate()
    relay.wait_for("shutting down")
    collector.may_accept_webhook.set()
    assert relay.wait() == 0

    names = ["checkout", "send default", "send hook", "process mail"]
    [producer], [fan_out], [failed, accepted], [handler] = map(collector.named, names)
    assert len(collector.spans) == 5
    for span in [fan_out, failed, accepted, handler]:
        assert (span.trace_id, span.parent_span_id) == (producer.trace_id, producer.span_id)
        assert span.kind == (Span.SPAN_KIND_CONSUMER if span is handler else Span.SPAN_KIND_CLIENT)
        is_error = span.status.code == Status.STATUS_CODE_ERROR
        assert is_error == ("error.type" in attributes(span)) == (span is failed)
    systems = [attributes(span)["messaging.system"] for span in [fan_out, failed, accepted, handler]]
    assert systems == ["fan_out", "http", "http", "outbox"]
    sends = [(item["outbox.attempt"], item["outbox.outcome"]) for item in map(attributes, [failed, accepted])]
    # The failure counts as an outage of the sink, which uses no attempt.
    assert sends == [(1, "failed"), (1, "accepted")]
    assert "s3cret" not in str(collector.spans)


def test_each_job_runs_in_its_own_trace_context(language, sqlite, collector, start_traced_worker):
    def add(job_type, payload=None, **headers):
        with closing(sqlite.connect()) as conn, conn:
            return enqueue_job(conn, "mail", job_type, payload or {}, headers=headers, max_retries=0)

    traced = {name: add(name, traceparent=TRACEPARENT) for name in ["plain", "fail", "snooze", "slow"]}
    chain = add("chain", Traceparent=TRACEPARENT, tracestate="vendor=s3cret", baggage="user=s3cret")
    unsampled = add("chain", traceparent=f"00-{TRACE}-{PARENT}-00", tracestate="not valid")
    # The caller's own context wins, and there is no room for a 65th header.
    given = [{"TraceParent": "mine"}, {f"h{number}": "" for number in range(64)}]
    unchanged = [add("chain", headers, traceparent=TRACEPARENT) for headers in given]
    roots = [add("plain"), *(add("plain", traceparent=value) for value in INVALID)]
    sqlite.start_relay()
    worker = start_traced_worker(language)
    unfinished = "SELECT last_error LIKE 'snoozed%' FROM outbox_tasks WHERE queue = ? AND settled_at IS NULL"
    worker.wait_until(lambda: sqlite.query(unfinished, "mail") == [(True,)])
    assert worker.stop() == 0

    spans = {attributes(span)["messaging.message.id"]: span for span in collector.named("process mail")}
    assert attributes(spans[traced["plain"]]) == {
        "messaging.system": "outbox",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": "mail",
        "messaging.message.id": traced["plain"],
        "outbox.event.type": "plain",
        "outbox.attempt": 1,
    }
    for job in [*traced.values(), chain]:
        assert (spans[job].trace_id.hex(), spans[job].parent_span_id.hex()) == (TRACE, PARENT)
    errors = {
        job: attributes(span)["error.type"].removeprefix("outbox_client.")
        for job, span in spans.items()
        if span.status.code == Status.STATUS_CODE_ERROR
    }
    assert errors == {traced["fail"]: "Permanent", traced["slow"]: "cancelled"}
    assert len({spans[job].trace_id for job in roots}) == len(roots)
    for job in roots:
        assert (spans[job].parent_span_id, sqlite.row(job, "status")) == (b"", ("PUBLISHED",))

    rows = sqlite.query("SELECT payload, headers FROM outbox_tasks WHERE queue = 'next'")
    enqueued = {json.loads(parent): json.loads(headers) for parent, headers in rows}
    continued = f"00-{TRACE}-{spans[chain].span_id.hex()}-01"
    assert enqueued[chain] == {"traceparent": continued, "tracestate": "vendor=s3cret"}
    assert enqueued[unsampled]["traceparent"].split("-")[1::2] == [TRACE, "00"]
    assert unsampled not in spans
    assert [enqueued[job] for job in unchanged] == given
    # OTLP has a field for the tracestate.
    spans[chain].trace_state = ""
    assert "s3cret" not in str(collector.spans)


def test_django_tasks_continue_the_trace(collector, tmp_path, start):
    project = Project(tmp_path, start)
    project.append("mysite/settings.py", DJANGO_SETTINGS % (str(HERE), collector.url))
    project.append("shop/tasks.py", DJANGO_TASKS)
    project.manage("migrate")
    project.shell("from shop.tasks import first; first.enqueue()")
    worker = project.start_worker()
    worker.wait_for("the chain has ended")
    assert worker.stop() == 0
    first, second, third = collector.named("process tasks-default")
    assert [span.parent_span_id for span in [first, second, third]] == [b"", first.span_id, second.span_id]


def test_python_adds_no_context_by_default(sqlite):
    span = trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=False))
    with trace.use_span(span), closing(sqlite.connect()) as conn, conn:
        job_id = enqueue_job(conn, "mail", "plain")
    assert sqlite.row(job_id, "headers") == (None,)


def test_python_reports_a_missing_opentelemetry_api(start):
    code = "import sys; sys.modules['opentelemetry'] = None; import outbox_client.opentelemetry"
    program = start([sys.executable, "-c", code])
    assert program.wait() == 1
    assert "run pip install opentelemetry-api" in program.output
