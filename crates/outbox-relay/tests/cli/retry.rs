//! Tests `outbox retry`, which covers both dead letters and backoffs.

use serde_json::{Value, json};

use crate::sandbox::Sandbox;

/// Returns a dead letter, a later event of its key that is in backoff, and a delayed event.
fn with_failures() -> (Sandbox, [String; 3]) {
    let sandbox = Sandbox::migrated();
    let ids = ["1", "1", "2"].map(|key| sandbox.enqueue(key));
    sandbox.sql(
        "UPDATE outbox_tasks SET available_at = 4102444800000 WHERE seq > 1;
         UPDATE outbox_tasks SET retry_count = 2, last_error = 'timed out' WHERE seq < 3;
         UPDATE outbox_tasks SET status = 'FAILED' WHERE seq = 1",
    );
    (sandbox, ids)
}

/// Returns the kinds of the recorded actions, oldest first.
fn recorded(sandbox: &Sandbox) -> Vec<Value> {
    sandbox.json(&["actions"]).as_array().unwrap().iter().rev().map(|action| action["what"].clone()).collect()
}

#[test]
fn dead_letters_are_retried_before_backoffs_end() {
    let (sandbox, [dead, in_backoff, _]) = with_failures();
    let preview = sandbox.run(&["retry", "--all", "--dry-run"]).success();
    assert_eq!(preview, "Would retry 1 dead letter and 1 event in backoff\n");
    assert_eq!(
        sandbox.json(&["retry", "--queue", "default"]),
        json!({ "events": 2, "action": 2, "actions": [1, 2], "state": "done", "total": 2, "skipped": 0 })
    );
    assert_eq!(recorded(&sandbox), ["retry", "retry-now"]);
    assert_eq!([&dead, &in_backoff].map(|id| sandbox.column(id, "retry_count")), ["0", "2"]);
    sandbox.run(&["run", "--once"]).success();
    let delivered: Vec<_> = sandbox.delivered().iter().map(|event| event["id"].clone()).collect();
    assert_eq!(delivered, [dead, in_backoff]);
}

#[test]
fn a_status_selects_one_of_the_two_steps() {
    for (status, action) in [("failed", "retry"), ("retrying", "retry-now")] {
        let (sandbox, _) = with_failures();
        assert_eq!(sandbox.json(&["retry", "--status", status])["events"], 1, "{status}");
        assert_eq!(recorded(&sandbox), [action]);
    }
    assert_eq!(Sandbox::new().run(&["retry", "--status", "ready"]).code, 2);
    assert_eq!(Sandbox::new().run(&["retry"]).code, 2);
}

#[test]
fn only_an_id_that_neither_step_covers_is_an_error() {
    let (sandbox, [dead, in_backoff, delayed]) = with_failures();
    sandbox.run(&["retry", &dead, "--id", &in_backoff]).success();
    let outcome = sandbox.run(&["retry", &delayed]);
    outcome.assert_error(1, &["skipped 1 of 1 given ids", "failed or waiting for a retry"]);
}

#[test]
fn a_failure_in_the_second_step_names_the_first_and_is_resumed() {
    let (sandbox, _) = with_failures();
    sandbox.sql(
        "CREATE TRIGGER broken BEFORE UPDATE OF available_at ON outbox_tasks
         WHEN old.seq = 2 AND new.available_at < old.available_at BEGIN SELECT raise(ABORT, 'disk trouble'); END",
    );
    let words = ["action 1: Queued 1 event for retry", "action 2 failed", "disk trouble"];
    sandbox.run(&["retry", "--all"]).assert_error(1, &words);
    sandbox.sql("DROP TRIGGER broken");
    assert_eq!(sandbox.run(&["retry", "--all"]).success(), "Ended the backoff of 1 event\n");
    assert_eq!(recorded(&sandbox), ["retry", "retry-now"]);
}

#[test]
fn the_narrower_commands_point_to_what_they_miss() {
    for command in [&["failed", "retry", "--all"][..], &["retry-now", "--all"]] {
        let (sandbox, _) = with_failures();
        assert_eq!(sandbox.json(command)["events"], 1);
        let note = sandbox.run(command).stderr;
        assert!(sandbox.paste(note.split('`').nth(1).expect(&note)).success().contains("1 event"));
    }
}
