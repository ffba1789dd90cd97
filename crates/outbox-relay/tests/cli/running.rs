//! Tests the long-running commands `run` and `dev`, including startup and shutdown.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::sandbox::{Running, Sandbox, TIMEOUT};

#[test]
fn run_delivers_events_serves_health_checks_and_stops_on_a_signal() {
    for signal in [Signal::TERM, Signal::INT] {
        let sandbox = Sandbox::migrated();
        sandbox.enqueue("1");
        let relay = sandbox.start(&["run", "--set", "http.listen=127.0.0.1:0", "--log", "json"]);
        let listening: serde_json::Value = serde_json::from_str(&relay.wait_for_log("listening")).unwrap();
        let address = listening["address"].as_str().unwrap().to_owned();
        eventually(|| sandbox.delivered().len() == 1);
        eventually(|| get(&address, "/readyz").starts_with("HTTP/1.1 200"));
        let ready = get(&address, "/readyz");
        assert!(ready.contains("\"out\"") && ready.contains("\"store\""), "{ready}");
        assert!(get(&address, "/livez").starts_with("HTTP/1.1 200"));
        eventually(|| {
            get(&address, "/metrics").contains("outbox_published_total{queue=\"default\",sink=\"out\"} 1")
        });
        relay.signal(signal);
        let (code, logged) = relay.wait_for_exit();
        assert_eq!(code, 0, "{logged:?}");
        let status = sandbox.json(&["status"]);
        assert_eq!(
            (status[0]["pending"].as_u64(), status[0]["processing"].as_u64()),
            (Some(0), Some(0)),
            "{status}"
        );
    }
}

#[test]
fn sighup_stops_a_relay_unless_it_runs_under_nohup() {
    for (launcher, stopped_by) in [(&["env", "--default-signal=HUP"][..], "SIGHUP"), (&["nohup"], "SIGTERM")]
    {
        let sandbox = Sandbox::migrated();
        let mut command = Command::new(launcher[0]);
        command.args(&launcher[1..]).args([env!("CARGO_BIN_EXE_outbox"), "run"]);
        command.current_dir(sandbox.directory.path()).env("RUST_LOG", "info").stdin(Stdio::null());
        let relay = Sandbox::start_command(&mut command);
        relay.wait_for_log("delivering");
        relay.signal(Signal::HUP);
        if stopped_by == "SIGTERM" {
            sandbox.enqueue("1");
            eventually(|| sandbox.delivered().len() == 1);
            relay.signal(Signal::TERM);
        }
        assert!(relay.wait_for_log("shutting down").contains(stopped_by));
        assert_eq!(relay.wait_for_exit().0, 0);
    }
}

#[test]
fn run_starts_with_an_unavailable_sink_and_reports_it_in_readyz() {
    let sandbox = Sandbox::migrated();
    let relay = sandbox.start(&[
        "run",
        "--log",
        "json",
        "--set",
        "http.listen=127.0.0.1:0",
        "--set",
        "sinks.out.path=not/there/events.jsonl",
    ]);
    let listening: serde_json::Value = serde_json::from_str(&relay.wait_for_log("listening")).unwrap();
    let address = listening["address"].as_str().unwrap().to_owned();
    eventually(|| get(&address, "/readyz").contains("not/there"));
    assert!(get(&address, "/readyz").starts_with("HTTP/1.1 503"));
    std::fs::create_dir_all(sandbox.path("not/there")).unwrap();
    sandbox.enqueue("1");
    eventually(|| sandbox.path("not/there/events.jsonl").metadata().is_ok_and(|file| file.len() > 0));
    relay.signal(Signal::TERM);
    assert_eq!(relay.wait_for_exit().0, 0);
}

#[test]
fn run_once_fails_if_a_sink_outage_leaves_events_undelivered() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    let response = sandbox.run(&["run", "--once", "--set", "sinks.out.path=not/there/events.jsonl"]);
    assert_eq!(response.code, 1, "{response:?}");
    let last = response.stderr.lines().last().unwrap_or_default();
    assert!(last.starts_with("error: ") && last.contains("default (sink out)"), "{response:?}");
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered().len(), 1);
}

#[test]
fn run_waits_for_an_unreachable_database_until_shutdown() {
    let sandbox = Sandbox::migrated();
    let url = "store.url=postgres://app:hunter2@127.0.0.1:1/db";
    let relay = sandbox.start(&["run", "--set", url]);
    let line = relay.wait_for_log("waiting for it");
    assert!(line.contains("refused") && !line.contains("hunter2"), "{line}");
    relay.signal(Signal::TERM);
    let (code, logged) = relay.wait_for_exit();
    assert_eq!(code, 0, "{logged:?}");
    assert!(
        !logged.iter().any(|line| line.contains("waiting for it")),
        "the warning was repeated: {logged:?}"
    );
}

#[test]
fn run_once_fails_if_the_database_is_unreachable() {
    let sandbox = Sandbox::migrated();
    let url = "store.url=postgres://app:hunter2@127.0.0.1:1/db";
    let response = sandbox.run(&["run", "--once", "--set", url]);
    response.assert_error(1, &["cannot use postgres://", "refused"]);
    assert!(!response.stderr.contains("hunter2"), "{response:?}");
}

#[test]
fn a_second_signal_stops_at_once() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    // Lock the sink's file, so that the relay blocks with the event in flight.
    let file = std::fs::File::create(sandbox.path("events.jsonl")).unwrap();
    rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
    let relay = sandbox.start(&["run", "--set", "relay.shutdown_grace=1h"]);
    eventually(|| sandbox.json(&["status"])[0]["processing"] == 1);
    relay.signal(Signal::TERM);
    relay.wait_for_log("send a second signal to exit immediately");
    relay.signal(Signal::TERM);
    assert_eq!(relay.wait_for_exit().0, 1);
}

#[test]
fn dev_prints_generated_and_manually_enqueued_events() {
    let sandbox = Sandbox::new();
    let dev = sandbox.start(&["dev"]);
    let export = dev.wait_for_output("export OUTBOX_STORE__URL=");
    let command = dev.wait_for_output("enqueue");
    let own = dev.wait_for_output("delivered");
    assert!(own.contains("OrderCreated") && own.contains(" ms"), "{own}");
    second_terminal(&sandbox, &format!("{export}\n{command}"));
    let manual = dev.wait_for_output("OrderPaid");
    assert!(manual.contains("delivered") && manual.contains("{\"paid\": true}"), "{manual}");
    let status = second_terminal(
        &sandbox,
        &format!("{export}\n{} status --format json", env!("CARGO_BIN_EXE_outbox")),
    );
    assert!(status.contains("\"queue\":\"default\""), "{status}");
    let refused = dev.wait_for_output("was rejected");
    let repaired = dev.wait_for_output("retrying");
    let id = refused.split_whitespace().nth(1).unwrap();
    assert!(repaired.ends_with(&format!("outbox retry {id}")), "{repaired}");
    assert!(dev.wait_for_output(id).starts_with("delivered"));

    let file = export.split("sqlite://").nth(1).unwrap().to_owned();
    assert!(std::path::Path::new(&file).exists(), "{file}");
    stops(dev);
    assert!(!std::path::Path::new(&file).exists(), "the temporary file should be removed");
    assert!(!std::path::Path::new(&file).parent().unwrap().exists());
}

#[test]
fn dev_honours_the_count_and_file_options() {
    let sandbox = Sandbox::new();
    let out = sandbox.run(&["dev", "--count", "2", "--file", "demo.db"]).success();
    assert_eq!(out.lines().filter(|line| line.starts_with("delivered")).count(), 2, "{out}");
    let url = [("OUTBOX_STORE__URL", "sqlite://demo.db")];
    let status = sandbox.run_with(&["status", "--format", "json"], &url).success();
    assert!(status.contains("\"processing\":0"), "{status}");
}

fn second_terminal(sandbox: &Sandbox, script: &str) -> String {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(sandbox.directory.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn stops(running: Running) {
    running.signal(Signal::INT);
    let (code, logged) = running.wait_for_exit();
    assert_eq!(code, 0, "{logged:?}");
}

pub(crate) fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: relay\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Polls until the condition is true, and panics on timeout.
#[track_caller]
fn eventually(mut condition: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + TIMEOUT;
    while !condition() {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for the condition");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}
