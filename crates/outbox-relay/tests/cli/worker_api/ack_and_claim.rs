//! Tests acks that ask for the next jobs.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::client::{ACK, Api, sandbox};
use crate::sandbox::Sandbox;

/// Enqueues jobs of the types `first` and `second`, and claims the first. Returns the ids of both.
fn start(sandbox: &Sandbox) -> (Api, Value, [String; 2]) {
    let ids = ["first", "second"].map(|job_type| sandbox.enqueue_job("mail", job_type, &[]));
    let api = Api::start(sandbox, &[]);
    let job = api.claim();
    (api, job, ids)
}

/// Returns the jobs in the response to a successful ack.
#[track_caller]
fn ack(api: &Api, job: &Value, claim: &Value) -> Vec<Value> {
    let reply = api.call(ACK, &json!({"jobs": [{"token": job["token"]}], "claim": claim}));
    assert_eq!(reply.json["results"], json!([{"token": job["token"], "status": "ok"}]));
    reply.json["jobs"].as_array().unwrap().clone()
}

#[test]
fn an_ack_returns_the_next_job_and_never_waits() {
    let sandbox = sandbox();
    let (api, first, ids) = start(&sandbox);
    let jobs = ack(&api, &first, &json!({"queue": "mail", "worker": "w1", "lease_seconds": 77}));
    assert_eq!((jobs.len(), &jobs[0]["id"], &jobs[0]["lease_seconds"]), (1, &json!(ids[1]), &json!(77)));
    assert_eq!(sandbox.column(&ids[1], "(SELECT worker FROM outbox_claims WHERE job_id = id)"), "w1");
    assert!(ack(&api, &jobs[0], &json!({"queue": "mail"})).is_empty());
    assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PUBLISHED"; 2]);
}

#[test]
fn a_claim_that_fails_does_not_fail_the_ack() {
    for queue in ["mail", "unknown"] {
        let sandbox = sandbox();
        let (api, first, ids) = start(&sandbox);
        sandbox.sql(
            "CREATE TRIGGER reject BEFORE INSERT ON outbox_claims BEGIN SELECT RAISE(ABORT, 'rejected'); END",
        );
        assert!(ack(&api, &first, &json!({"queue": queue})).is_empty());
        assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PUBLISHED", "PENDING"]);
    }
}

#[test]
fn a_relay_that_is_stopping_takes_the_ack_and_starts_no_job() {
    let sandbox = sandbox();
    let (api, first, ids) = start(&sandbox);
    api.relay.signal(Signal::TERM);
    api.relay.wait_for_log("waiting for the workers to finish");
    assert!(ack(&api, &first, &json!({"queue": "mail"})).is_empty());
    assert_eq!(api.relay.wait_for_exit().0, 0);
    assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PUBLISHED", "PENDING"]);
}

#[test]
fn an_ack_cannot_ask_for_more_jobs_than_it_ends() {
    let sandbox = sandbox();
    let (api, first, ids) = start(&sandbox);
    let body = json!({"jobs": [{"token": first["token"]}], "claim": {"queue": "mail", "max": 2}});
    api.send(ACK, &[], body.to_string()).assert_error(400, "invalid-request", "claim.max must not exceed");
    assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PROCESSING", "PENDING"]);
}
