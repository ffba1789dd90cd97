//! Tests that commands call a job a job, and that they accept queues and ids in the same forms.

use crate::jobs::{assert_contains, unconfigured};
use crate::sandbox::Sandbox;

#[test]
fn commands_never_call_a_job_an_event() {
    let sandbox = unconfigured();
    let [done, dead, retrying] = ["ok", "dead", "flaky"].map(|kind| sandbox.enqueue_job("mail", kind, &[]));
    let text = |line: &str| {
        let outcome = sandbox.run(&line.split(' ').collect::<Vec<_>>());
        let text = format!("{}{}", outcome.stdout, outcome.messages().join("\n"));
        let lower = text.to_lowercase();
        assert!(!lower.contains("event") && !lower.contains("deliver"), "{line}: {text}");
        text
    };
    // No worker has stored a policy yet.
    assert_contains(&text(&format!("cancel {done}")), &["Cancelled 1 job"]);
    assert_contains(&text("actions undo 1"), &["restored 1 job"]);
    sandbox.run(&["work", "mail", "--once", "--", "true"]).success();
    sandbox.sql(
        "UPDATE outbox_tasks SET status = 'FAILED', last_error = 'no' WHERE event_type = 'dead';
         UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type = 'flaky';
         UPDATE outbox_tasks SET available_at = 4102444800000, retry_count = 1, last_error = 'no' WHERE event_type = 'flaky'",
    );
    assert_contains(&text("list mail"), &["completed", "failed", "retrying"]);
    assert_contains(&text("jobs"), &["COMPLETED", "ERRORS"]);
    assert_contains(&text("failed groups"), &["JOBS"]);
    assert_contains(&text("failed list"), &[&dead]);
    assert_contains(&text("status"), &["RUNNING", "COMPLETED", "WORKERS"]);
    assert_contains(&text(&format!("failed discard {retrying}")), &["the job's state must be failed"]);
    assert_contains(&text("retry --all"), &["Queued 1 job for retry", "Ended the backoff of 1 job"]);
    assert_contains(&text("replay --queue mail"), &["Queued 1 job for replay"]);
    assert_contains(&text("move --queue mail --to default --dry-run"), &["Would move 3 jobs"]);
    text("actions");
    assert_eq!(sandbox.json(&["list"])[0]["state"], "waiting");

    sandbox.enqueue("1");
    assert_eq!(sandbox.run(&["cancel", "--all"]).success(), "Cancelled 4 events\n");
}

#[test]
fn status_omits_the_default_queue_only_until_it_is_used() {
    let sandbox = unconfigured();
    let has_row = || sandbox.run(&["status"]).success().contains("\ndefault ");
    assert!(!has_row());
    assert_eq!(sandbox.json(&["status"])[0]["queue"], "default");
    sandbox.enqueue("1");
    assert!(has_row());
    assert!(Sandbox::migrated().run(&["status"]).success().contains("no relay"));
}

#[test]
fn a_queue_can_be_an_operand_or_an_option() {
    let sandbox = unconfigured();
    for queue in ["mail", "other"] {
        sandbox.enqueue_job(queue, "welcome", &[]);
        // A pause gives `why` something to report.
        sandbox.run(&["pause", queue]).success();
    }
    for command in ["status", "list", "why", "jobs", "pause", "resume"] {
        for queue in [&["mail"][..], &["--queue", "mail"]] {
            let output = sandbox.run(&[&[command], queue].concat()).success();
            assert!(output.contains("mail") && !output.contains("other"), "{command}: {output}");
        }
        assert_eq!(sandbox.run(&[command, "mail", "--queue", "other"]).code, 2, "{command}");
    }
    assert_eq!(sandbox.run(&["pause"]).code, 2);
    sandbox.run(&["status", "mial"]).assert_error(1, &["no queue \"mial\""]);
}

#[test]
fn only_commands_that_change_unfinished_rows_accept_a_status() {
    let sandbox = unconfigured();
    sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.enqueue_job("mail", "welcome", &["--delay", "1h"]);
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    for command in ["cancel --dry-run", "move --to default --dry-run"].map(words) {
        let command = [&command[..], &["--status", "delayed"]].concat();
        assert_eq!(sandbox.json(&command)["events"], 1, "{command:?}");
        assert_eq!(sandbox.run(&[&command[..], &["--all"]].concat()).code, 2, "{command:?}");
    }
    for command in ["replay", "release", "failed retry", "failed discard", "failed restore"].map(words) {
        let outcome = sandbox.run(&[&command[..], &["--status", "ready"]].concat());
        assert_contains(&outcome.stderr, &["unexpected argument '--status'"]);
    }
}

#[test]
fn the_help_lists_the_retry_commands_that_diagnoses_suggest() {
    let sandbox = unconfigured();
    assert_contains(&sandbox.run(&["commands"]).success(), &["\n  retry-now "]);
    assert_contains(&sandbox.run(&["failed", "--help"]).success(), &["\n  retry "]);
}
