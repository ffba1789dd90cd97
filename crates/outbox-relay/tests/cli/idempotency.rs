//! Tests `outbox enqueue --idempotency-key` when an event that will not be delivered holds the key.

use crate::sandbox::{Outcome, Sandbox};

fn enqueue(sandbox: &Sandbox, payload: &str) -> Outcome {
    let key = ["--aggregate-type", "Invoice", "--aggregate-id", "7", "--idempotency-key", "invoice:7"];
    sandbox.run(&[&["enqueue", "--payload", payload], &key[..]].concat())
}

#[test]
fn a_key_that_is_held_by_an_undeliverable_event_is_reported_with_a_way_out() {
    for (holder, code) in [("cancelled event", 1), ("discarded event", 1), ("dead letter", 0)] {
        let sandbox = Sandbox::migrated();
        let id = enqueue(&sandbox, "1").success();
        let waiting = enqueue(&sandbox, "2");
        assert!(waiting.stderr.ends_with("already enqueued: nothing was inserted\n"), "{waiting:?}");
        assert_eq!(waiting.success(), id);

        if holder == "cancelled event" {
            sandbox.run(&["cancel", "--all"]).success();
        } else {
            sandbox.sql("UPDATE outbox_tasks SET status = 'FAILED'");
        }
        if holder == "discarded event" {
            sandbox.run(&["failed", "discard", "--all"]).success();
        }
        let again = enqueue(&sandbox, "2");
        assert_eq!((again.code, &again.stdout), (code, &id), "{again:?}");
        let expected =
            format!("the {holder} {} holds this idempotency key and will not be delivered", id.trim());
        assert!(again.stderr.contains(&expected), "{again:?}");

        for command in again.stderr.split('`').skip(1).step_by(2) {
            sandbox.paste(command).success();
        }
        sandbox.run(&["run", "--once"]).success();
        let payloads: Vec<_> = sandbox.delivered().iter().map(|event| event["payload"].clone()).collect();
        assert_eq!(payloads, [1], "{holder}");
    }
}
