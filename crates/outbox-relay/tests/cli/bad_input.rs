//! Tests that invalid input produces a one-line error with the fix, and the right exit code.

use std::net::TcpListener;

use crate::sandbox::Sandbox;

const CONFIG: i32 = 78;
const USAGE: i32 = 2;
const RUNTIME: i32 = 1;

fn configured(text: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", text);
    sandbox
}

#[test]
fn a_misspelt_setting_gets_a_suggestion() {
    let sandbox =
        configured("[queues.default]\nsink = \"out\"\nleese = \"60s\"\n[sinks.out]\ntype = \"null\"\n");
    sandbox
        .run(&["run"])
        .assert_error(CONFIG, &["queues.default.leese", "outbox.toml", "did you mean \"lease\"?"]);
}

#[test]
fn a_type_error_describes_the_allowed_values() {
    let sandbox =
        configured("[queues.default]\nsink = \"out\"\nbatch = \"many\"\n[sinks.out]\ntype = \"null\"\n");
    sandbox.run(&["run"]).assert_error(CONFIG, &["queues.default.batch", "outbox.toml", "a whole number"]);
}

#[test]
fn a_short_lease_is_rejected_with_an_explanation() {
    let sandbox = configured(
        "[queues.default]\nsink = \"out\"\nlease = \"20s\"\npublish_timeout = \"20s\"\n[sinks.out]\ntype = \"null\"\n",
    );
    sandbox
        .run(&["run"])
        .assert_error(CONFIG, &["queues.default.lease", "publish_timeout", "settle margin", "raise lease"]);
}

#[test]
fn a_misspelt_sink_name_gets_a_suggestion() {
    let sandbox = configured("queues.default.sink = \"order\"\nsinks.orders.type = \"null\"\n");
    sandbox.run(&["check"]).assert_error(CONFIG, &["queues.default.sink", "did you mean \"orders\"?"]);
}

#[test]
fn an_unknown_template_field_error_lists_valid_fields() {
    let sandbox = configured(
        "[queues.default]\nsink = \"out\"\ndestination = \"{{ topic }}\"\n[sinks.out]\ntype = \"null\"\n",
    );
    sandbox.run(&["run"]).assert_error(CONFIG, &["queues.default.destination", "topic", "aggregate_type"]);
}

#[test]
fn run_without_queues_prints_an_example_configuration() {
    let sandbox = Sandbox::new();
    sandbox.run(&["migrate", "up"]).success();
    let outcome = sandbox.run(&["run"]);
    outcome
        .assert_error(CONFIG, &["no queue", "queues.default.sink = \"out\"", "sinks.out.type = \"stdout\""]);
    sandbox.write("outbox.toml", "queues.default.sink = \"out\"\nsinks.out.type = \"stdout\"\n");
    sandbox.run(&["run", "--once"]).success();
}

#[test]
fn a_missing_database_or_schema_error_suggests_migrating() {
    let sandbox =
        configured("queues.default.sink = \"out\"\nsinks.out.type = \"null\"\nhttp.listen = \"off\"\n");
    for command in [&["run"][..], &["status"], &["sweep"], &["failed", "list"], &["pause", "default"]] {
        sandbox.run(command).assert_error(RUNTIME, &["outbox.db", "outbox migrate up"]);
    }
    assert!(!sandbox.path("outbox.db").exists(), "only `migrate up` should create the database file");

    sandbox.sql("CREATE TABLE business (id INTEGER)");
    let event = ["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"];
    for command in [&["run"][..], &["run", "--once"], &["status"], &["sweep"], &["failed", "list"], &event] {
        sandbox.run(command).assert_error(RUNTIME, &["outbox migrate up"]);
    }
}

#[test]
fn a_newer_incompatible_schema_is_rejected() {
    let sandbox = Sandbox::migrated();
    sandbox.sql("INSERT INTO _outbox_migrations (version, name, breaking) VALUES (9000, 'later', 1)");
    for command in [&["run"][..], &["status"], &["migrate", "up"]] {
        sandbox.run(command).assert_error(RUNTIME, &["9000", "newer outbox"]);
    }
}

#[test]
fn an_invalid_database_file_is_reported_with_its_path() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "queues.default.sink = \"out\"\nsinks.out.type = \"null\"\n");
    sandbox.write("outbox.db", &"this is not a database ".repeat(100));
    for command in [&["run"][..], &["status"], &["migrate", "up"]] {
        sandbox.run(command).assert_error(RUNTIME, &["outbox.db", "not a SQLite database", "store.url"]);
    }
    std::fs::create_dir(sandbox.path("directory")).unwrap();
    sandbox
        .run(&["status", "--set", "store.url=sqlite://directory"])
        .assert_error(RUNTIME, &["directory", "store.url"]);
}

#[test]
fn commands_fail_when_the_connection_is_refused() {
    let url = "postgres://app:hunter2@127.0.0.1:1/db";
    let sandbox = Sandbox::new();
    let event = ["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"];
    for command in [&["status"][..], &["migrate", "up"], &["failed", "list"], &event] {
        let outcome = sandbox.run_with(command, &[("OUTBOX_STORE__URL", url)]);
        outcome.assert_error(RUNTIME, &["refused", "127.0.0.1"]);
        assert!(!outcome.stderr.contains("hunter2"), "{outcome:?}");
    }
}

#[test]
fn an_invalid_url_is_not_echoed() {
    let sandbox = Sandbox::new();
    let outcome =
        sandbox.run_with(&["status"], &[("OUTBOX_STORE__URL", "postgres://app:hunter2@host:port/db")]);
    outcome.assert_error(CONFIG, &["OUTBOX_STORE__URL", "postgres://"]);
    assert!(!outcome.stderr.contains("hunter2"), "{outcome:?}");
}

#[test]
fn an_address_in_use_is_reported() {
    let sandbox = Sandbox::migrated();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let listen = format!("http.listen={address}");
    sandbox.run(&["run", "--set", &listen]).assert_error(RUNTIME, &["http.listen", &address, "\"off\""]);
}

#[test]
fn an_explicit_configuration_file_must_exist() {
    Sandbox::new()
        .run(&["--config", "missing.toml", "status"])
        .assert_error(CONFIG, &["missing.toml", "--config"]);
}

#[test]
fn each_configuration_error_is_printed_on_its_own_line() {
    let sandbox = configured("[queues.a]\nsink = \"x\"\nbatch = 0\n");
    let outcome = sandbox.run(&["run"]);
    assert_eq!(outcome.code, CONFIG);
    assert_eq!(outcome.stderr.lines().count(), 2, "{outcome:?}");
    assert!(outcome.stderr.lines().all(|line| line.starts_with("error: queues.a.")), "{outcome:?}");
}

#[test]
fn usage_errors_have_their_own_exit_code() {
    let sandbox = Sandbox::migrated();
    let id = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";
    for command in [
        &["unknown"][..],
        &[],
        &["failed", "retry"],
        &["failed", "discard"],
        &["failed", "retry", "--all", "--queue", "default"],
        &["failed", "retry", "--id", id, "--all"],
        &["failed", "retry", "--id", "no-uuid"],
        &["enqueue", "--aggregate-type", "Order"],
        &["status", "--format", "xml"],
    ] {
        assert_eq!(sandbox.run(command).code, USAGE, "{command:?}");
    }
}

#[test]
fn enqueue_errors_name_the_invalid_field() {
    let sandbox = Sandbox::migrated();
    let with = |more: &[&'static str]| {
        let event = ["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"];
        sandbox.run(&[&event, more].concat())
    };
    with(&["--payload", "{not json"]).assert_error(RUNTIME, &["payload", "not valid JSON"]);
    with(&["--payload", "@missing.json"]).assert_error(RUNTIME, &["missing.json"]);
    with(&["--header", "outbox-id=1"]).assert_error(RUNTIME, &["header"]);
}
