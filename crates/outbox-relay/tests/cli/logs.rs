//! Tests a relay whose log is not being read.

use std::io::PipeReader;

use rustix::process::Signal;

use crate::sandbox::{Running, Sandbox, wait_until};

/// These events have invalid headers, so each logs its long type as a dead letter. That overflows the buffer.
const INSERT: &str = "
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 300)
    INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload, headers)
    SELECT 'Order', n, hex(zeroblob(20000)), '{}', '[]' FROM numbers";

/// Starts a relay, overflows its log, and waits until it has delivered another event.
fn overflow_log(sandbox: &Sandbox) -> (Running, PipeReader) {
    sandbox.sql(INSERT);
    let (log, pipe) = std::io::pipe().unwrap();
    // A batch is logged after it has been settled. With small batches, nearly all lines precede the last dead letter.
    let relay = sandbox.start_into(&["run", "--log=json", "--set=queues.default.batch=5"], pipe);
    let id = sandbox.enqueue("last");
    let failed = "(SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED')";
    wait_until("the dead letters", || sandbox.column(&id, failed) == "300");
    let id = sandbox.enqueue("after");
    wait_until("the delivery", || sandbox.column(&id, "status") == "PUBLISHED");
    (relay, log)
}

#[test]
fn delivery_and_the_shutdown_continue_when_the_log_is_not_read() {
    let sandbox = Sandbox::migrated();
    let (relay, _unread) = overflow_log(&sandbox);
    relay.signal(Signal::TERM);
    assert_eq!(relay.wait_for_exit().0, 0);
}

#[test]
fn a_log_that_is_read_again_counts_its_dropped_lines_and_ends_with_the_last_line() {
    let sandbox = Sandbox::migrated();
    let (mut relay, log) = overflow_log(&sandbox);
    relay.read_log_from(log);
    let report: serde_json::Value = serde_json::from_str(&relay.wait_for_log("dropped log lines")).unwrap();
    assert!((1..300).contains(&report["lines"].as_u64().unwrap()), "{report}");
    relay.signal(Signal::TERM);
    let (code, lines) = relay.wait_for_exit();
    assert!(code == 0 && lines.last().is_some_and(|line| line.contains("relay stopped")), "{lines:?}");
}
