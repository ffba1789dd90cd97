//! Tests the defaults for new files and for endpoints.

use std::os::unix::fs::PermissionsExt;

use crate::sandbox::Sandbox;

#[test]
fn other_users_cannot_read_new_files() {
    let sandbox = Sandbox::migrated();
    sandbox.write(
        "outbox.toml",
        "http.listen = 'off'\nqueues.default.sink = 'out'\nsinks.out = { type = 'file', path = 'events' }",
    );
    sandbox.enqueue("1");
    sandbox.run(&["run", "--once"]).success();
    let relay = sandbox.start(&["run"]);
    relay.wait_for_log("relay started");
    for (file, forbidden) in [("outbox.db", 0o077), ("outbox.db-wal", 0o077), ("events", 0o027)] {
        assert_eq!(sandbox.path(file).metadata().unwrap().permissions().mode() & forbidden, 0, "{file}");
    }
}

#[test]
fn a_queue_for_endpoints_skips_dead_letters_and_retries_for_days() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "outbox.toml",
        "queues = { a.sink = 'customers', b = { sink = 'customers', max_retries = 5 }, c.sink = 'chat' }
         sinks.customers = { type = 'http', endpoints = true }
         sinks.chat = { type = 'http', url = 'https://chat.example/hooks/hunter2' }",
    );
    let shown = sandbox.json(&["config", "show"]);
    let value =
        |key: String| &shown.as_array().unwrap().iter().find(|entry| entry["key"] == key).unwrap()["value"];
    for (queue, expected) in [("a", ["skip", "20"]), ("b", ["skip", "5"]), ("c", ["block", "5"])] {
        assert_eq!(["on_failed", "max_retries"].map(|key| value(format!("queues.{queue}.{key}"))), expected);
    }
    assert_eq!(value("sinks.chat.url".to_owned()), "https://chat.example/***");
}
