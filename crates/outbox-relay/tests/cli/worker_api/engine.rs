//! Tests `outbox engine` as a client library uses it.

use std::io::{PipeWriter, Write};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::client::{ACK, Api, CLAIM, sandbox};
use crate::sandbox::{Sandbox, wait_until};

const AUTHORIZATION: &str = "Authorization: Bearer hunter2";

fn request() -> Value {
    let config = json!({"store": {"url": "sqlite://outbox.db"}, "workers": {"queues": ["mail"]}});
    let worker = json!({"name": "mailer", "language": "Python"});
    json!({"protocol": 1, "token": "hunter2", "worker": worker, "config": config})
}

fn start(mut command: Command, request: &Value) -> (Api, PipeWriter) {
    let (reader, mut input) = std::io::pipe().unwrap();
    writeln!(input, "{request}").unwrap();
    (Api::of_engine(Sandbox::start_command(command.stdin(reader))), input)
}

#[test]
fn an_engine_ignores_signals_and_local_settings_and_stops_when_its_input_closes() {
    let sandbox = sandbox();
    sandbox.run(&["run", "--once", "--set", "queues.mail.max_retries=41"]).success();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.enqueue_job("mail", "unfinished", &[]);
    let mut command = sandbox.command(&["engine"]);
    command.env("OUTBOX_STORE__URL", "sqlite://other.db");
    let mut request = request();
    request["config"]["relay"] = json!({"shutdown_grace": "1h"});
    let (api, input) = start(command, &request);

    api.send(CLAIM, &[], "{}").assert_error(401, "unauthorized", "token");
    for signal in [Signal::INT, Signal::TERM, Signal::HUP, Signal::USR2] {
        api.relay.signal(signal);
    }
    let job = &api.send(CLAIM, &[AUTHORIZATION], r#"{"max": 2, "lease_seconds": 3600}"#).json["jobs"][0];
    assert_eq!(job["max_attempts"], 42);
    api.send(ACK, &[AUTHORIZATION], json!({"jobs": [{"token": job["token"]}]}).to_string());
    assert_eq!(sandbox.column(&id, "status"), "PUBLISHED");

    drop(input);
    let (code, log) = api.relay.wait_for_exit();
    assert!(code == 0 && log.iter().all(|line| line.starts_with('{')), "{code} {log:?}");
}

#[test]
fn an_engine_stops_after_its_parent_has_died_although_its_input_is_open() {
    let sandbox = sandbox();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#""$0" engine; exit"#, env!("CARGO_BIN_EXE_outbox")]);
    shell.current_dir(sandbox.directory.path()).env("RUST_LOG", "info");
    let (api, _input) = start(shell, &request());
    api.relay.signal(Signal::KILL);
    api.relay.wait_for_log("relay stopped");
}

#[test]
fn the_advice_for_a_frozen_or_stopped_client_is_to_restart_that_worker() {
    let sandbox = sandbox();
    sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 86400000");
    let (api, input) = start(sandbox.command(&["engine"]), &request());
    wait_until("the first heartbeat", || sandbox.json(&["relays"])[0]["report"]["is_worker"] == true);
    let process = sandbox.json(&["relays"])[0]["relay"].as_str().unwrap().to_owned();
    assert!(process.contains(&format!("-{}", std::process::id())), "{process}");
    let assert_advice = |cause: &str| {
        let reason = &sandbox.json(&["why"])[0];
        let text = reason["text"].as_str().unwrap();
        for words in ["Python worker mailer-", &process, cause, "Restart the worker"] {
            assert!(text.contains(words), "{words:?} is missing in: {text}");
        }
        assert!(!reason.to_string().contains("outbox work "), "{reason}");
    };
    assert_advice("frozen");
    drop(input);
    api.relay.wait_for_exit();
    assert_advice("exited");
    sandbox.sql("UPDATE outbox_relays SET seen_at = seen_at - 7200000");
    assert_advice("exited 2 h");
}

#[test]
fn a_failed_start_is_reported_as_one_line_without_secrets() {
    let sandbox = sandbox();
    sandbox.sql_in("empty.db", "CREATE TABLE orders (id)");
    for (pointer, value, words) in [
        ("/protocol", json!(2), "upgrade outbox"),
        ("/protocol", json!(null), "use `outbox run`"),
        ("/token", json!(""), "`token`"),
        ("/worker", json!(null), "`worker`"),
        ("/config", json!("hunter2"), "`config`"),
        ("/config/store", json!({}), "store.url is missing"),
        ("/config/store/url", json!("sqlite://empty.db"), "has no outbox tables"),
        ("/config/store/url", json!("oracle://app:hunter2@db"), "unknown scheme"),
        ("/config", json!({"source": {"url": "mysql://app:hunter2@db/shop"}}), "store.url is missing"),
        ("/config/workers", json!({"queus": []}), "did you mean"),
        ("/config/workers", json!({}), "no job queue"),
        ("/config", json!({"sinks": {"out": {"type": "stdout"}}}), "no standard output"),
    ] {
        let mut request = request();
        *request.pointer_mut(pointer).unwrap() = value;
        let (reader, mut input) = std::io::pipe().unwrap();
        writeln!(input, "{request}").unwrap();
        let engine = Sandbox::start_command(sandbox.command(&["engine"]).stdin(reader));
        let reply: Value = serde_json::from_str(&engine.wait_for_output("")).unwrap();
        assert!(reply["error"]["message"].as_str().is_some_and(|text| text.contains(words)), "{reply}");
        let (code, log) = engine.wait_for_exit();
        assert!(code != 0 && !format!("{reply}{log:?}").contains("hunter2"), "{code} {reply} {log:?}");
    }
}

#[test]
fn an_engine_refuses_the_schedule_that_another_application_runs_in_another_queue() {
    let sandbox = sandbox();
    let request_of = |application: &str, queue: &str| {
        let mut request = request();
        request["application"] = json!(application);
        request["worker"]["name"] = json!(format!("{application}-{queue}"));
        request["config"]["workers"]["queues"] = json!([queue]);
        request["config"]["schedules"] = json!({"cleanup": {"cron": "0 3 * * *", "queue": queue}});
        request
    };
    let start_of = |application, queue| start(sandbox.command(&["engine"]), &request_of(application, queue));
    let database = rusqlite::Connection::open(sandbox.path("outbox.db")).unwrap();
    let select = "SELECT state ->> '$.definition.queue' FROM outbox_schedules";
    let queue_in_force = || database.query_row(select, [], |row| row.get::<_, String>(0)).unwrap();
    let (first, first_input) = start_of("billing", "invoices");
    let (edited, edited_input) = start_of("billing", "receipts");
    assert_eq!(queue_in_force(), "receipts");

    for once in [false, true] {
        let (mut request, (reader, mut input)) = (request_of("search", "index"), std::io::pipe().unwrap());
        request["once"] = json!(once);
        writeln!(input, "{request}").unwrap();
        let engine = Sandbox::start_command(sandbox.command(&["engine"]).stdin(reader));
        let reply: Value = serde_json::from_str(&engine.wait_for_output("")).unwrap();
        let message = r#"the schedule "cleanup" belongs to the application billing; pass another name, or stop that application first"#;
        assert_eq!(reply["error"], json!({"code": "configuration", "message": message}));
        assert_eq!(engine.wait_for_exit().0, 78);
        assert_eq!(queue_in_force(), "receipts");
    }

    let (renamed, renamed_input) = start_of("accounts", "receipts");
    drop((first_input, edited_input, renamed_input));
    for api in [first, edited, renamed] {
        api.relay.wait_for_exit();
    }
    let _search = start_of("search", "index");
    assert_eq!(queue_in_force(), "index");
}

#[test]
fn a_file_that_another_tool_has_migrated_is_switched_to_wal() {
    let sandbox = sandbox();
    let leave_wal = || {
        sandbox.sql("PRAGMA journal_mode = DELETE");
        sandbox.run(&["status"]).assert_error(1, &["must be WAL", "outbox migrate up"]);
    };
    leave_wal();
    assert!(sandbox.run(&["migrate", "up"]).stderr.contains("switched the SQLite file to WAL"));
    leave_wal();
    let _engine = start(sandbox.command(&["engine"]), &request());
    sandbox.run(&["status"]).success();
}
