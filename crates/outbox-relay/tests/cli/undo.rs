//! Tests the safety checks of `outbox move` and `outbox actions undo`.

use crate::sandbox::{Outcome, Sandbox};

fn run(sandbox: &Sandbox, command: &str) -> Outcome {
    sandbox.run(&command.split(' ').collect::<Vec<_>>())
}

fn run_all(sandbox: &Sandbox, commands: &[&str]) {
    for command in commands {
        run(sandbox, command).success();
    }
}

/// Creates two events with the same key in a queue that no relay serves.
fn misspelt() -> Sandbox {
    let sandbox = Sandbox::migrated();
    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type)
         VALUES ('ordres', 'Order', '1', 'first'), ('ordres', 'Order', '1', 'second')",
    );
    sandbox
}

#[test]
fn undo_skips_an_event_that_a_later_action_changed() {
    let sandbox = Sandbox::migrated();
    let (_, untouched) = (sandbox.enqueue("1"), sandbox.enqueue("2"));
    run_all(&sandbox, &["cancel --all", "failed restore --key Order/1", "cancel --all"]);
    let outcome = run(&sandbox, "actions undo 1");
    assert_eq!(outcome.stdout, "Partly undid action 1: restored 1 event\n");
    outcome.assert_error(1, &["skipped 1 of 2 events"]);
    run_all(&sandbox, &["run --once"]);
    assert_eq!(
        sandbox.delivered().iter().map(|event| &event["id"]).collect::<Vec<_>>(),
        [untouched.as_str()]
    );
}

#[test]
fn moves_are_undone_in_reverse_order() {
    let sandbox = misspelt();
    sandbox.sql("INSERT INTO outbox_queues (queue) VALUES ('other')");
    run_all(&sandbox, &["move --all --to default", "move --all --to other", "actions undo 2"]);
    assert_eq!(run(&sandbox, "actions undo 1").success(), "Undid action 1: moved 2 events back\n");
    assert_eq!(sandbox.json(&["cancel", "--queue", "ordres", "--dry-run"])["events"], 2);
}

#[test]
fn a_move_is_not_undone_while_an_event_is_in_flight() {
    let sandbox = misspelt();
    run_all(&sandbox, &["move --all --to default"]);
    sandbox.sql(
        "INSERT INTO outbox_claims (token, queue, relay, claimed_at, lease_until, task_count)
         VALUES (7, 'default', 'relay', 0, 9000000000000, 1);
         UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = 7 WHERE event_type = 'first'",
    );
    run(&sandbox, "actions undo 1").assert_error(1, &["in flight"]);
    assert_eq!(sandbox.json(&["list", "--queue", "ordres"]), serde_json::json!([]));
}

#[test]
fn a_move_is_refused_when_later_events_were_delivered() {
    let sandbox = misspelt();
    assert_eq!(run(&sandbox, "move --all --to default --dry-run").messages(), [""; 0]);
    sandbox.enqueue("1");
    run_all(&sandbox, &["run --once"]);
    run(&sandbox, "move --all --to default").assert_error(1, &["already sent later events of 1 key"]);
}

#[test]
fn an_undo_that_skipped_events_can_be_run_again() {
    let sandbox = misspelt();
    run_all(&sandbox, &["move --all --to default", "cancel --all"]);
    run(&sandbox, "actions undo 1").assert_error(1, &["skipped 2 of 2 events"]);
    run_all(&sandbox, &["actions undo 2", "actions undo 1"]);
    assert_eq!(sandbox.json(&["cancel", "--queue", "ordres", "--dry-run"])["events"], 2);
}

#[test]
fn a_missing_trigger_is_reported_before_anything_changes() {
    let sandbox = misspelt();
    sandbox.sql("DROP TRIGGER outbox_changed");
    run(&sandbox, "move --all --to default").assert_error(1, &["outbox_changed"]);
    assert!(run(&sandbox, "check").stdout.contains("outbox_changed"));
    let action = &sandbox.json(&["actions"])[0];
    assert!(action["state"] == "failed" && action["can_resume"] == true, "{action}");
}

#[test]
fn a_resumed_cancel_mentions_events_that_it_did_not_select() {
    let sandbox = misspelt();
    sandbox.sql(
        "CREATE TRIGGER reject BEFORE UPDATE ON outbox_tasks BEGIN SELECT RAISE(ABORT, 'rejected'); END",
    );
    run(&sandbox, "cancel --all").assert_error(1, &["failed after 0 of 2 events", "outbox actions resume 1"]);
    sandbox.sql("DROP TRIGGER reject");
    sandbox.enqueue("2");
    assert_eq!(sandbox.json(&["cancel", "--all", "--dry-run"])["events"], 2);
    let outcome = run(&sandbox, "cancel --all");
    assert!(outcome.stderr.contains("also matches 1 event"), "{outcome:?}");
    assert_eq!(outcome.success(), "Cancelled 2 events\n");
    assert_eq!(run(&sandbox, "cancel --all").success(), "Cancelled 1 event\n");
}
