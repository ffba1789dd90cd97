//! Tests searching for events, bulk changes and the audit log.

use serde_json::{Value, json};

use crate::sandbox::Sandbox;

/// Creates three delivered events of two types, and one event waiting in a misspelt queue.
fn with_events() -> Sandbox {
    let sandbox = Sandbox::migrated();
    sandbox.sql(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) VALUES \
         ('Order', '1', 'Created'), ('Order', '1', 'Paid'), ('Order', '2', 'Created')",
    );
    sandbox.run(&["run", "--once"]).success();
    sandbox.sql("INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type) VALUES ('defualt', 'Order', '3', 'Lost')");
    sandbox
}

fn types(events: &Value) -> Vec<&str> {
    events.as_array().unwrap().iter().map(|event| event["event_type"].as_str().unwrap()).collect()
}

#[test]
fn filters_select_events() {
    let sandbox = with_events();
    let list = |flags: &[&str]| sandbox.json(&[&["list"], flags].concat());
    assert_eq!(types(&list(&[])), ["Lost", "Created", "Paid", "Created"]);
    assert_eq!(types(&list(&["--key", "Order/1", "--status", "delivered"])), ["Paid", "Created"]);
    assert_eq!(types(&list(&["--status", "PENDING", "--status", "failed"])), ["Lost"]);
    assert_eq!(types(&list(&["--type", "Created", "--until", "1h"])), [""; 0]);
    let cut = sandbox.run(&["list", "--limit", "2"]);
    assert!(cut.stderr.contains("there may be more"), "{cut:?}");
    assert!(sandbox.run(&["list", "--since", "soonish"]).stderr.contains("expected a time such as"));

    let id = list(&["--type", "Paid"])[0]["id"].as_str().unwrap().to_owned();
    let shown = sandbox.run(&["show", &id]).success();
    assert!(shown.starts_with("Paid was delivered") && shown.contains("this event"), "{shown}");
    let details = sandbox.json(&["show", &id, "--payload"]);
    assert_eq!((types(&details["key"]), &details["payload"]), (vec!["Created", "Paid"], &Value::Null));
}

#[test]
fn show_hides_the_defaults_of_unset_fields_like_the_payload() {
    let sandbox = with_events();
    sandbox.sql(r#"UPDATE outbox_tasks SET headers = '{"x-outbox-unset": "hunter2", "tenant": "acme"}'"#);
    let id = sandbox.json(&["list"])[0]["id"].as_str().unwrap().to_owned();
    for format in ["table", "json"] {
        let hidden = sandbox.run(&["show", &id, "--format", format]).success();
        assert!(hidden.contains("acme") && !hidden.contains("hunter2"), "{hidden}");
        assert!(sandbox.run(&["show", &id, "--format", format, "--payload"]).success().contains("hunter2"));
    }
}

#[test]
fn a_misspelt_queue_is_reported_and_its_events_can_be_moved() {
    let sandbox = with_events();
    let why = sandbox.json(&["why"]);
    assert_eq!((&why[0]["code"], &why[0]["remedy"]["to"]), (&json!("unknown-queue"), &json!("default")));
    let command = why[0]["command"].as_str().unwrap().strip_prefix("outbox ").unwrap();
    assert_eq!(sandbox.run(&command.split(' ').collect::<Vec<_>>()).success(), "Moved 1 event\n");
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered().len(), 4);
    assert_eq!(sandbox.run(&["why"]).success(), "No relay is running for queue \"default\".\n");
}

#[test]
fn actions_are_logged_and_can_be_undone() {
    let sandbox = with_events();
    assert_eq!(sandbox.run(&["cancel", "--type", "Lost", "--dry-run"]).success(), "Would cancel 1 event\n");
    assert_eq!(
        sandbox.json(&["cancel", "--type", "Lost"]),
        json!({ "events": 1, "action": 1, "state": "done", "total": 1, "skipped": 0 })
    );
    assert_eq!(types(&sandbox.json(&["list", "--status", "discarded"])), ["Lost"]);
    let table = sandbox.run(&["list", "--status", "discarded"]).success();
    assert!(table.contains("cancelled") && !table.contains("discarded"), "{table}");
    assert_eq!(sandbox.run(&["actions", "undo", "1"]).success(), "Undid action 1: restored 1 event\n");
    sandbox.run(&["actions", "undo", "1"]).assert_error(1, &["already"]);
    sandbox.run(&["actions", "undo", "77"]).assert_error(1, &["no action 77"]);
    assert_eq!(types(&sandbox.json(&["list", "--status", "waiting"])), ["Lost"]);
    let actions = sandbox.json(&["actions"]);
    assert_eq!((&actions[1]["what"], &actions[1]["filter"]), (&json!("cancel"), &json!("--type Lost")));
    assert!(actions[1]["undone_at"].is_string(), "{actions}");
}

#[test]
fn replay_sends_delivered_events_again() {
    let sandbox = with_events();
    let again = sandbox.run(&["replay", "--queue", "default", "--since", "2h", "--rate", "1000"]);
    assert!(again.messages().is_empty(), "expected no retention warning: {again:?}");
    assert_eq!(again.success(), "Queued 3 events for replay\n");
    sandbox.run(&["run", "--once"]).success();
    let ids = |events: &[Value]| events.iter().map(|event| event["id"].clone()).collect::<Vec<_>>();
    let delivered = ids(&sandbox.delivered());
    assert_eq!(delivered[..3], delivered[3..]);
    let gone = sandbox.run(&["replay", "--key", "Order/1", "--since", "2020-01-01", "--new-ids"]);
    assert!(gone.stderr.contains("past retention"), "expected a retention warning: {gone:?}");
    sandbox.run(&["run", "--once"]).success();
    let delivered = ids(&sandbox.delivered());
    assert!(delivered.len() == 8 && !delivered[..6].contains(&delivered[6]));
}

#[test]
fn json_errors_include_an_error_code() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "store.url = \"sqlite://none.db\"\n");
    assert_eq!(sandbox.json(&["status"])["error"]["code"], "database-unfit");
    assert_eq!(sandbox.json(&["list", "--set", "store.url=mysql://x"])["error"]["code"], "configuration");
    let sandbox = Sandbox::migrated();
    let error = sandbox.json(&["failed", "retry", "--queue", "typo"]);
    assert!(error["error"]["message"].as_str().unwrap().contains("known queues: default"), "{error}");
}

#[test]
fn completions_and_the_man_page_cover_subcommands() {
    let sandbox = Sandbox::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = sandbox.run(&["completions", shell]).success();
        assert!(script.contains("replay") && script.contains("new-ids"), "{shell}");
    }
    let page = sandbox.run(&["man"]).success();
    assert!(
        page.contains(".TH outbox")
            && page.contains("outbox failed groups")
            && page.contains(r"\-\-new\-ids")
    );
}
