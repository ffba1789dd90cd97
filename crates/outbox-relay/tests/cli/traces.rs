//! Tests the trace context of commands, and the export of spans. The clients' tests follow a whole trace.
#![cfg(feature = "otlp")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;

use crate::jobs::unconfigured;
use crate::sandbox::{Sandbox, wait_until};

const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7";

fn enqueue(sandbox: &Sandbox, queue: &str, traceparent: &str) -> String {
    let header = format!("traceparent={traceparent}");
    let key = ["--aggregate-type", "Order", "--aggregate-id", "hunter2", "--payload", "\"hunter2\""];
    sandbox.enqueue_job(
        queue,
        "Paid",
        &[&["--header", &header, "--header", "tracestate=vendor=1"], &key[..]].concat(),
    )
}

fn collector() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let setting = format!("--set=tracing.endpoint=http://{}", listener.local_addr().unwrap());
    (listener, setting)
}

/// Accepts one request, and returns its head and body.
fn receive(listener: &TcpListener) -> (String, Vec<u8>) {
    let (mut connection, mut head) = (BufReader::new(listener.accept().unwrap().0), String::new());
    while connection.read_line(&mut head).unwrap() > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    connection.read_exact(&mut body).unwrap();
    let _ = connection.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
    (head, body)
}

#[test]
fn a_command_gets_the_context_of_its_job_and_never_that_of_its_worker() {
    let sandbox = unconfigured();
    enqueue(&sandbox, "mail", &format!("{TRACE}-01"));
    enqueue(&sandbox, "mail", "invalid");
    let work =
        ["work", "mail", "--once", "--", "sh", "-c", "echo ${TRACEPARENT-unset} ${TRACESTATE-unset} >> seen"];
    sandbox.run_with(&work, &[("TRACEPARENT", &format!("{TRACE}-00")), ("TRACESTATE", "worker=1")]).success();
    assert_eq!(sandbox.read("seen"), format!("{TRACE}-01 vendor=1\nunset unset\n"));
}

#[test]
fn only_sampled_events_get_a_span_and_it_has_none_of_their_data() {
    let (sandbox, (listener, endpoint)) = (Sandbox::migrated(), collector());
    let [_, _, id] =
        ["-00", "-invalid", "-01"].map(|flags| enqueue(&sandbox, "default", &format!("{TRACE}{flags}")));
    let run = [
        "run",
        "--once",
        &endpoint,
        "--set=tracing.headers.api-key=swordfish",
        "--set=relay.shutdown_grace=1h",
    ];
    let request = std::thread::spawn(move || receive(&listener));
    let outcome = sandbox.run_with(&run, &[("OTEL_EXPORTER_OTLP_HEADERS", "other=hunter2")]);
    assert!(outcome.code == 0 && !outcome.stderr.contains("dropped spans"), "{outcome:?}");

    wait_until("the export", || request.is_finished());
    let (head, body) = request.join().unwrap();
    assert!(head.starts_with("POST /v1/traces ") && head.contains("api-key: swordfish"), "{head}");
    let export = ExportTraceServiceRequest::decode(&*body).unwrap();
    let [span] = &export.resource_spans[0].scope_spans[0].spans[..] else { panic!("{export:?}") };
    assert_eq!((&*span.name, &*span.trace_state), ("send default", "vendor=1"));
    assert_eq!(span.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    let text = format!("{head}{export:?}");
    assert!(text.contains(&id) && !text.contains("hunter2"), "{text}");
}

#[test]
fn a_collector_that_hangs_holds_up_no_delivery_and_delays_the_exit_only_for_the_grace_period() {
    let (sandbox, (_listener, endpoint)) = (Sandbox::migrated(), collector());
    enqueue(&sandbox, "default", &format!("{TRACE}-01"));
    let outcome = sandbox.run(&["run", "--once", &endpoint, "--set=relay.shutdown_grace=8s"]);
    assert!(outcome.code == 0 && outcome.stderr.contains("dropped spans"), "{outcome:?}");
    assert_eq!(sandbox.delivered().len(), 1);
}

#[test]
fn the_settings_are_validated_and_their_secrets_are_hidden() {
    let sandbox = Sandbox::migrated();
    sandbox
        .run(&["run", "--once", "--set=tracing.endpoint=localhost:4318"])
        .assert_error(78, &["tracing.endpoint", "HTTP URL"]);
    let shown = sandbox.run(&["config", "show", "--set=tracing.headers.api-key=swordfish"]).success();
    assert!(shown.contains("tracing.headers.api-key") && !shown.contains("swordfish"), "{shown}");
}
