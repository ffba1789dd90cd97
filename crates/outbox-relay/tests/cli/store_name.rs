//! Tests `store.name` and the validation of the other settings for many databases and processes.

use serde_json::Value;

use crate::jobs::unconfigured;

const QUEUE: &str =
    "sinks.out.type = \"stdout\"\n[queues.default]\nsink = \"out\"\ndestination = \"{{ store }}.orders\"";

#[test]
fn the_name_appears_in_destinations_and_lines() {
    let sandbox = unconfigured();
    sandbox.write("named.toml", &format!("store.name = \"eu-1\"\n{QUEUE}"));
    sandbox.run(&["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"]).success();
    let output = sandbox.run(&["run", "--once", "--config", "named.toml"]).success();
    let line: Value = serde_json::from_str(&output).unwrap();
    assert_eq!([&line["store"], &line["destination"]], ["eu-1", "eu-1.orders"]);
}

#[test]
fn invalid_settings_are_rejected_with_a_fix() {
    let sandbox = unconfigured();
    for (settings, words) in [
        ("", ["uses `store`", "set store.name"]),
        ("store.name = \"eu.1\"", ["store.name", "hyphens"]),
        ("store.name = \"\"", ["store.name", "1 to 63"]),
    ] {
        sandbox.write("bad.toml", &format!("{settings}\n{QUEUE}"));
        sandbox.run(&["run", "--once", "--config", "bad.toml"]).assert_error(78, &words);
    }
    let postgres = ["--set", "store.url=postgres:///app", "--set", "store.postgres.max_connections=1"];
    let outcome = sandbox.run(&[&["migrate", "sql"][..], &postgres].concat());
    outcome.assert_error(78, &["store.postgres.max_connections = 1", "at least 2"]);
}
