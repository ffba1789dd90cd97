//! Tests that HTTP workers get suspected poison jobs one at a time.

use serde_json::json;

use super::client::{Api, CLAIM, sandbox};

/// A queue with a limit per key claims several suspects together, as any claim for several workers can.
#[test]
fn a_response_has_at_most_one_job_that_was_lost_twice() {
    let sandbox = sandbox();
    let settings = ["--set", "queues.mail.ordering=none", "--set", "queues.mail.max_in_flight_per_key=1"];
    let api = Api::start(&sandbox, &settings);
    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, lost_count) \
         VALUES ('mail', 'User', '1', 2), ('mail', 'User', '2', 2), ('mail', 'User', '3', 0)",
    );
    let claim = || {
        let reply = api.call(CLAIM, &json!({"max": 3, "wait_seconds": 30, "lease_seconds": 600}));
        reply.json["jobs"].as_array().unwrap().iter().map(|job| job["lost_count"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(claim(), [2, 0]);
    assert_eq!(claim(), [2]);
}
