//! Tests cancelling a running job from the command line and the web console.

use serde_json::json;

use crate::console::Console;
use crate::console_actions::confirm;
use crate::sandbox::{Running, Sandbox, wait_until};

/// Starts a job that runs until it is stopped, with a short job of the same key behind it. Returns the first job's id.
fn runaway_job(sandbox: &Sandbox) -> (String, Running) {
    let key = ["--aggregate-type", "User", "--aggregate-id", "1"];
    let [id, _] = ["runaway", "next"].map(|job_type| sandbox.enqueue_job("mail", job_type, &key));
    let script = r#"trap 'echo stopped; exit' TERM; echo "$JOB_TYPE"
                    while [ "$JOB_TYPE" = runaway ] && echo running; do sleep 0.2; done"#;
    // The lease must outlast a stall, but the worker learns of a cancel only when it renews the lease.
    let worker = sandbox.start(&["work", "mail", "--lease=30s", "--concurrency=2", "--", "sh", "-c", script]);
    worker.wait_for_output("runaway");
    (id, worker)
}

#[test]
fn only_the_flag_cancels_a_running_job() {
    let sandbox = Sandbox::migrated();
    let (id, worker) = runaway_job(&sandbox);
    let refused = sandbox.run(&["cancel", "--id", &id]);
    assert!(refused.code == 1 && refused.stderr.contains("add --running"), "{refused:?}");
    assert_eq!(sandbox.column(&id, "status"), "PROCESSING");

    assert_eq!(sandbox.run(&["cancel", "--running", "--id", &id]).success(), "Cancelled 1 job\n");
    worker.wait_for_output("stopped");
    worker.wait_for_output("next");
    assert_eq!(sandbox.column(&id, "status || ' ' || receipt || ' ' || retry_count"), "FAILED cancelled 0");
    assert!(sandbox.run(&["why", &id]).success().contains("may run twice at once"));
    let action = &sandbox.json(&["actions"])[0];
    assert_eq!(json!([action["what"], action["filter"]]), json!(["cancel", format!("--running --id {id}")]));

    sandbox.run(&["actions", "undo", &action["no"].to_string()]).success();
    worker.wait_for_output("runaway");
}

#[test]
fn restoring_a_job_that_is_still_running_is_skipped_unless_its_key_delays_it() {
    let sandbox = Sandbox::migrated();
    let keyless = sandbox.enqueue_job("mail", "keyless", &[]);
    sandbox.enqueue_job("mail", "keyed", &["--aggregate-type", "User", "--aggregate-id", "1"]);
    let script = "echo started; while [ -e outbox.db ]; do sleep 0.2; done";
    let worker = sandbox.start(&["work", "mail", "--lease=1h", "--concurrency=2", "--", "sh", "-c", script]);
    worker.wait_for_output("started");
    worker.wait_for_output("started");
    sandbox.run(&["cancel", "--running", "--queue", "mail"]).success();
    let action = sandbox.json(&["actions"])[0]["no"].to_string();
    for command in [&["actions", "undo", &action][..], &["failed", "restore", "--all"]] {
        let outcome = sandbox.run(command);
        assert!(outcome.code == 1 && outcome.stderr.contains("was still running"), "{outcome:?}");
        assert!(outcome.stderr.contains(&format!("1 cancelled job yet, such as {keyless}")), "{outcome:?}");
        assert_eq!(sandbox.column(&keyless, "receipt"), "cancelled");
    }
    sandbox.sql("UPDATE outbox_claims SET lease_until = 0");
    sandbox.run(&["sweep"]).success();
    sandbox.run(&["actions", "undo", &action]).success();
}

#[test]
fn the_console_cancels_a_running_job_after_a_confirmation() {
    let console = Console::start(Sandbox::migrated(), &["--actions"]);
    let (id, worker) = runaway_job(&console.sandbox);
    assert!(console.get(&format!("/event/{id}")).contains("Cancel running job"));
    let question = console.get(&format!("/ask?what=cancel-running&id={id}"));
    assert!(question.contains("outbox cancel --running --id"), "{question}");
    assert_eq!(console.sandbox.column(&id, "status"), "PROCESSING");
    confirm(&console, &question, "");
    wait_until("the cancel", || console.sandbox.column(&id, "receipt") == "cancelled");
    worker.wait_for_output("stopped");
}
