//! The safety checks of `outbox move` and `outbox actions undo`.

use crate::bench::{Answer, Bench};

fn run(bench: &Bench, command: &str) -> Answer {
    bench.run(&command.split(' ').collect::<Vec<_>>())
}

fn run_all(bench: &Bench, commands: &[&str]) {
    for command in commands {
        run(bench, command).good();
    }
}

/// Two events of one key in a queue that no relay serves.
fn misspelt() -> Bench {
    let bench = Bench::migrated();
    bench.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type)
         VALUES ('ordres', 'Order', '1', 'first'), ('ordres', 'Order', '1', 'second')",
    );
    bench
}

#[test]
fn undo_skips_an_event_that_a_later_action_changed() {
    let bench = Bench::migrated();
    let (_, untouched) = (bench.enqueue("1"), bench.enqueue("2"));
    run_all(&bench, &["cancel --all", "failed restore --key Order/1", "cancel --all"]);
    let answer = run(&bench, "actions undo 1");
    assert!(answer.stderr.contains("1 could not be undone"), "{}", answer.stderr);
    run_all(&bench, &["run --once"]);
    assert_eq!(bench.delivered().iter().map(|event| &event["id"]).collect::<Vec<_>>(), [untouched.as_str()]);
}

#[test]
fn moves_are_undone_in_reverse_order() {
    let bench = misspelt();
    bench.sql("INSERT INTO outbox_queues (queue) VALUES ('other')");
    run_all(
        &bench,
        &["move --all --to default", "move --all --to other", "actions undo 2", "actions undo 1"],
    );
    assert_eq!(bench.json(&["cancel", "--queue", "ordres", "--dry-run"])["events"], 2);
}

#[test]
fn a_move_is_not_undone_while_an_event_is_in_flight() {
    let bench = misspelt();
    run_all(&bench, &["move --all --to default"]);
    bench.sql(
        "INSERT INTO outbox_claims (token, queue, relay, claimed_at, lease_until, task_count)
         VALUES (7, 'default', 'relay', 0, 9000000000000, 1);
         UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = 7 WHERE event_type = 'first'",
    );
    run(&bench, "actions undo 1").says(1, &["in flight"]);
    assert_eq!(bench.json(&["cancel", "--queue", "default", "--dry-run"])["events"], 1);
}

#[test]
fn a_move_warns_when_later_events_were_delivered() {
    let bench = misspelt();
    assert_eq!(run(&bench, "move --all --to default --dry-run").stderr, "");
    bench.enqueue("1");
    run_all(&bench, &["run --once"]);
    let answer = run(&bench, "move --all --to default");
    assert!(answer.stderr.contains("2 of these events will arrive out of order"), "{}", answer.stderr);
}

#[test]
fn an_undo_that_skipped_events_can_be_run_again() {
    let bench = misspelt();
    run_all(
        &bench,
        &["move --all --to default", "cancel --all", "actions undo 1", "actions undo 2", "actions undo 1"],
    );
    assert_eq!(bench.json(&["cancel", "--queue", "ordres", "--dry-run"])["events"], 2);
}

#[test]
fn a_missing_trigger_is_reported_before_anything_changes() {
    let bench = misspelt();
    bench.sql("DROP TRIGGER outbox_changed");
    run(&bench, "move --all --to default").says(1, &["outbox_changed"]);
    assert!(run(&bench, "check").stdout.contains("outbox_changed"));
}
