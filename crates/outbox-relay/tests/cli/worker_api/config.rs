//! Tests the configuration of job queues, and how `run --once` and `sweep` treat them.

use std::net::TcpListener;

use rustix::process::Signal;
use serde_json::json;

use super::client::{Api, sandbox};
use crate::sandbox::wait_until;

#[test]
fn invalid_settings_are_explained() {
    let sandbox = sandbox();
    sandbox.write("empty", "\n# no tokens yet\n");
    for (setting, words) in [
        ("queues.mail.sink=out", "does not apply to a job queue"),
        ("queues.mail.destination=a", "does not apply"),
        ("queues.mail.batch=10", "does not apply"),
        ("queues.mail.publish_timeout=20s", "does not apply"),
        ("queues.mail.lease=999ms", "1s to 12h"),
        ("queues.mail.lease=13h", "1s to 12h"),
        ("queues.mail.retry.factor=0", "1 or more"),
        ("queues.other.sink=workers", "workers = true"),
        ("workers.queues=mail", "a list, such as [a,b]"),
        ("workers.queues=[\"\"]", "1 to 128 bytes"),
        ("workers.listen=9466", "HOST:PORT"),
        ("workers.token_file=missing", "cannot be read"),
        ("workers.token_file=empty", "contains no token"),
        ("workers.token_file=.", "not a regular file"),
    ] {
        let (code, log) = sandbox.start(&["run", "--set", setting]).wait_for_exit();
        let (key, _) = setting.split_once('=').unwrap();
        assert!(code == 78 && log[0].contains(key) && log[0].contains(words), "{setting}: {code} {log:?}");
    }
    let shown = sandbox.run(&["config", "show"]).success();
    assert!(shown.contains("queues.mail.workers") && !shown.contains("publish_timeout"), "{shown}");
}

#[test]
fn the_api_is_served_only_with_a_token_file() {
    let sandbox = sandbox();
    sandbox.write("outbox.toml", "queues.mail.workers = true\nhttp.listen = 'off'");
    sandbox.start(&["run"]).wait_for_log("not serving the worker API");
    for command in [&["run"][..], &["migrate", "up", "--check-config"]] {
        sandbox
            .run(&[command, &["--set", "workers.listen=127.0.0.1:0"]].concat())
            .assert_error(78, &["workers.token_file", "openssl rand"]);
    }
    let checked = sandbox.run(&["check", "--set", "workers.token_file=worker-tokens"]).stdout;
    assert!(checked.contains("127.0.0.1:9466"), "{checked}");
}

#[test]
fn a_worker_needs_none_of_the_relays_secrets() {
    let sandbox = sandbox();
    let secrets = r#"
        queues.default.sink = "out"
        sinks.out = { type = "redis", url_file = "missing" }
    "#;
    sandbox.write("outbox.toml", &(sandbox.read("outbox.toml") + secrets));
    std::fs::remove_file(sandbox.path("worker-tokens")).unwrap();
    sandbox.run(&["work", "mail", "--once", "--", "true"]).success();
}

#[test]
fn a_queue_gets_a_sink_only_after_its_workers_have_stopped() {
    let sandbox = sandbox();
    // The sink's name must not make this a job queue.
    let config = "queues.mail.sink = 'workers'\nsinks.workers.type = 'stdout'\nhttp.listen = 'off'";
    sandbox.write("push.toml", config);
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let wait_for_heartbeat = |name| wait_until(name, || sandbox.run(&["relays"]).stdout.contains(name));
    let assert_conflict = |config, words| {
        let outcome = sandbox.run(&["run", "--once", "--config", config]);
        assert!(outcome.code == 78 && outcome.stderr.contains(words), "{outcome:?}");
    };

    let api = Api::start(&sandbox, &["--set", "relay.name=job-relay"]);
    wait_for_heartbeat("job-relay");
    assert_conflict("push.toml", "cannot have a sink");
    api.relay.signal(Signal::TERM);
    assert_eq!(api.relay.wait_for_exit().0, 0);

    let relay = sandbox.start(&["run", "--config", "push.toml", "--set", "relay.name=push-relay"]);
    relay.wait_for_output(&id);
    assert_eq!(sandbox.column(&id, "(SELECT count(job_policy) FROM outbox_queues)"), "0");
    wait_for_heartbeat("push-relay");
    assert_conflict("outbox.toml", "cannot have workers");
}

#[test]
fn run_once_and_sweep_recover_expired_leases() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let abandon_the_job = || {
        Api::start(&sandbox, &[]).claim();
        sandbox.sql("UPDATE outbox_claims SET lease_until = 0");
    };

    abandon_the_job();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = format!("workers.listen={}", taken.local_addr().unwrap());
    sandbox.run(&["run", "--once", "--set", &listen, "--set", "queues.mail.max_retries=9"]).success();
    assert_eq!(sandbox.column(&id, "status || ' ' || lost_count"), "PENDING 1");
    assert!(sandbox.column(&id, "(SELECT max(job_policy) FROM outbox_queues)").contains("\"max_retries\":9"));

    abandon_the_job();
    sandbox.write("outbox.toml", "");
    assert_eq!(sandbox.json(&["sweep"])["recovered"], json!(1));
}

#[test]
fn a_bare_or_listed_queue_keeps_its_stored_policy() {
    let sandbox = sandbox();
    sandbox.run(&["run", "--once", "--set", "queues.mail.max_retries=41"]).success();
    sandbox.run(&["run", "--once"]).success();
    sandbox.run(&["work", "mail", "--once", "--", "true"]).success();
    let config =
        sandbox.read("outbox.toml").replace("queues.mail.workers = true", "workers.queues = ['mail']");
    sandbox.write("outbox.toml", &config);
    sandbox.enqueue_job("mail", "welcome", &[]);
    assert_eq!(Api::start(&sandbox, &[]).claim()["max_attempts"], 42);
    let conflict = ["run", "--set", "queues.mail.sink=out", "--set", "sinks.out.type=null"];
    sandbox.run(&conflict).assert_error(78, &["workers.queues", "has a sink"]);
}
