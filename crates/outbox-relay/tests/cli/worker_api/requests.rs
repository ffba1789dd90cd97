//! Tests the API's wire format, input checks, authentication and shutdown.

use std::io::Write;
use std::net::Shutdown;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::json;

use super::client::{ACK, Api, CLAIM, HEARTBEAT, NACK, Reply, SNOOZE, sandbox};
use super::openapi;
use crate::sandbox::wait_until;

const LONG_POLL: &str = r#"{"wait_seconds": 60, "lease_seconds": 3600}"#;

#[test]
fn jobs_and_reports_follow_the_openapi_document() {
    let sandbox = sandbox();
    let api = Api::start(&sandbox, &[]);
    assert_eq!(api.send("GET /v1/openapi.json", &[], "").json, *openapi::DOCUMENT);
    let limits = json!({"max": 250, "wait_seconds": null, "lease_seconds": 43200, "worker": "w".repeat(128)});
    assert_eq!(api.call(CLAIM, &limits).json, json!({"jobs": []}));
    assert_eq!(api.call(ACK, &json!({"jobs": []})).json, json!({"results": []}));

    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, headers, payload) VALUES \
         ('mail', 'User', '\"1', '{\"a\": \"b\"}', '{\"z\": 1.10,\n \"a\": 123456789012345678901234567890}'), \
         ('mail', 'User', '2', NULL, 'not json')",
    );
    let requested_at = Instant::now();
    let reply = api.call(CLAIM, &json!({"max": 2, "wait_seconds": 30, "lease_seconds": 600.5}));
    assert!(reply.text.contains("{\"z\": 1.10,\n \"a\": 123456789012345678901234567890}"), "{reply:?}");
    let (first, second) = (&reply.json["jobs"][0], &reply.json["jobs"][1]);
    assert_eq!(first["headers"], json!({"a": "b"}));
    assert_eq!(first["lease_seconds"], 600.5);
    assert!(first["lease_offset_seconds"].as_f64().unwrap() <= requested_at.elapsed().as_secs_f64());
    assert_eq!(second["payload_base64"], "bm90IGpzb24=");

    assert_eq!(api.report(NACK, second, json!({"error": "bad", "permanent": true})), "ok");
    assert_eq!(sandbox.column(second["id"].as_str().unwrap(), "status || ' ' || last_error"), "FAILED bad");
    assert_eq!(api.report(HEARTBEAT, first, json!({})), "ok");
    sandbox.sql("UPDATE outbox_tasks SET lost_count = 2");
    assert_eq!(api.report(SNOOZE, first, json!({"delay_seconds": 0})), "ok");
    let suspect = api.claim();
    assert_eq!(suspect["lost_count"], 2);
    assert_eq!(api.report(SNOOZE, &suspect, json!({"delay_seconds": 0, "reset_lost_count": true})), "ok");
    assert_eq!(api.report(NACK, &api.claim(), json!({"error": "", "delay_seconds": 0.01})), "ok");
    let retried = api.claim();
    assert_eq!([&retried["attempt"], &retried["lost_count"]], [2, 0]);
    assert_eq!(api.report(ACK, first, json!({})), "lost");
    assert_eq!(api.report(ACK, &retried, json!({"result": "€".repeat(400)})), "ok");
    assert_eq!(sandbox.column(first["id"].as_str().unwrap(), "receipt"), "€".repeat(400));
}

#[test]
fn bad_requests_are_explained_and_change_nothing() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let api = Api::start(&sandbox, &[]);
    let token = &api.claim()["token"];
    let item = json!({"token": token});
    for (request, body, words) in [
        (CLAIM, json!([]), "must be a JSON object"),
        (CLAIM, json!({"max": 0}), "max must be a whole number from 1 to 250"),
        (CLAIM, json!({"max": 251}), "max must"),
        (CLAIM, json!({"max": 1.5}), "max must"),
        (CLAIM, json!({"max": "1"}), "max must"),
        (CLAIM, json!({"wait_seconds": -1}), "wait_seconds must be a number from 0 to 60"),
        (CLAIM, json!({"wait_seconds": 60.1}), "wait_seconds must"),
        (CLAIM, json!({"wait_seconds": 1e300}), "wait_seconds must"),
        (CLAIM, json!({"lease_seconds": 0.9}), "from 1 to 43200"),
        (CLAIM, json!({"lease_seconds": 43201}), "from 1 to 43200"),
        (CLAIM, json!({"worker": ""}), "worker must"),
        (CLAIM, json!({"worker": "w".repeat(129)}), "128 bytes"),
        (CLAIM, json!({"wait_second": 1}), "did you mean \"wait_seconds\""),
        (ACK, item.clone(), "jobs is missing"),
        (ACK, json!({"jobs": [item], "result": "a"}), "result is not a known field"),
        (ACK, json!({"jobs": [item, token]}), "jobs[1] must be an object"),
        (ACK, json!({"jobs": vec![&item; 1001]}), "at most 1000"),
        (ACK, json!({"jobs": [{"token": token, "result": {}}]}), "jobs[0].result must be a string"),
        (ACK, json!({"jobs": [{"token": token, "error": "a"}]}), "jobs[0].error is not a known field"),
        (ACK, json!({"jobs": [item], "claim": true}), "claim must be an object"),
        (ACK, json!({"jobs": [item], "claim": {}}), "claim.queue is missing"),
        (ACK, json!({"jobs": [item], "claim": {"queue": "mail", "max": 0}}), "claim.max must"),
        (
            ACK,
            json!({"jobs": [item], "claim": {"queue": "mail", "wait_seconds": 1}}),
            "claim.wait_seconds is not",
        ),
        (NACK, json!({"jobs": [], "claim": {"queue": "mail"}}), "claim is not a known field"),
        (NACK, json!({"jobs": [item]}), "jobs[0].error is missing"),
        (NACK, json!({"jobs": [{"token": token, "error": "a", "permanent": 1}]}), "true or false"),
        (SNOOZE, json!({"jobs": [{"token": token, "delay_seconds": 31_536_001}]}), "0 to 31536000"),
        (SNOOZE, json!({"jobs": [{"token": token, "reset_lost_count": 1}]}), "true or false"),
        (SNOOZE, json!({"jobs": [{"token": token, "reason": 1}]}), "jobs[0].reason must be a string"),
    ] {
        assert!(
            openapi::check(&openapi::operation(request).unwrap()["requestBody"], &body).is_err(),
            "{body}"
        );
        api.send(request, &[], body.to_string()).assert_error(400, "invalid-request", words);
    }
    // The OpenAPI schemas do not express these rules.
    for (request, body, words) in [
        (CLAIM, &b""[..], "such as {}"),
        (CLAIM, b"max=1", "not valid JSON"),
        (CLAIM, b"{\"worker\": \"\xff\"}", "not valid JSON"),
        (CLAIM, &[b'['; 10_000], "not valid JSON"),
        (CLAIM, br#"{"worker": "a\u001b[2J"}"#, "control characters"),
        (ACK, json!({"jobs": [item, {"token": id}]}).to_string().as_bytes(), "jobs[1].token must"),
    ] {
        api.send(request, &[], body).assert_error(400, "invalid-request", words);
    }
    let ack = json!({"jobs": [item]}).to_string();
    api.send(ACK, &["Origin: null"], &ack).assert_error(403, "forbidden", "Origin");
    api.send(ACK, &[], ack + &" ".repeat(8 << 20)).assert_error(413, "too-large", "1 MiB");
    api.send("POST /v1/queues/mial/claim", &[], "{}").assert_error(404, "unknown-queue", "\"mail\"");
    for request in ["GET /v1/queues/mail/claim", "POST /v1/queues/%ff/claim", "POST /"] {
        api.send(request, &[], "{}").assert_error(404, "not-found", "use POST");
    }
    assert_eq!(api.call(HEARTBEAT, &json!({"jobs": vec![&item; 1000]})).json["results"][999]["status"], "ok");
}

#[test]
fn a_waiting_claim_gets_no_job_after_its_token_is_removed() {
    let sandbox = sandbox();
    sandbox.write("tokens", "old");
    let api = Api::start(&sandbox, &["--set", "workers.token_file=tokens"]);
    let (body, old) = (r#"{"wait_seconds": 60, "worker": "revoked"}"#, ["Authorization: Bearer old"]);
    let mut waiting = api.send_head(CLAIM, &old, body.len());
    waiting.write_all(body.as_bytes()).unwrap();
    wait_until("the claim is waiting", || sandbox.run(&["workers"]).stdout.contains("revoked"));
    sandbox.write("tokens", "new");
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    Reply::read(CLAIM, waiting).assert_error(401, "unauthorized", "workers.token_file");
    assert_eq!(sandbox.column(&id, "status || ' ' || retry_count || ' ' || lost_count"), "PENDING 0 0");
}

#[test]
fn only_the_tokens_that_are_now_in_the_file_grant_access() {
    let sandbox = sandbox();
    sandbox.write("tokens", "\u{feff}one\r\n\r\n# staging\r\n two \r\n");
    let api = Api::start(&sandbox, &["--set", "workers.token_file=tokens"]);
    let status = |value: &str| api.send(CLAIM, &[&format!("Authorization: {value}")], "{}").status;
    assert_eq!(["Bearer one", "bearer two"].map(status), [200; 2]);
    assert_eq!(["Bearer ", "Bearer on", "Bearer # staging", "Digest one", "one"].map(status), [401; 5]);

    sandbox.write("tokens", "three");
    assert_eq!(["Bearer one", "Bearer three"].map(status), [401, 200]);
    sandbox.write("tokens", "\n");
    assert_eq!(["Bearer ", "Bearer three"].map(status), [401; 2]);
    std::fs::remove_file(sandbox.path("tokens")).unwrap();
    assert_eq!(["Bearer ", "Bearer three"].map(status), [401; 2]);
    api.send(CLAIM, &[], "{}").assert_error(401, "unauthorized", "workers.token_file");
    sandbox.write("tokens", "three");
    assert_eq!(status("Bearer three"), 200);
}

#[test]
fn a_disconnected_long_poll_takes_no_job() {
    let sandbox = sandbox();
    let api = Api::start(&sandbox, &[]);
    let mut poll = api.begin(CLAIM, LONG_POLL.len());
    poll.write_all(LONG_POLL.as_bytes()).unwrap();
    // A second claim gives the first one time to reach the dispatcher.
    api.call(CLAIM, &json!({}));
    poll.shutdown(Shutdown::Write).unwrap();
    assert_eq!(std::io::read_to_string(poll).unwrap(), "");

    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    assert_eq!(api.claim()["id"], id);
}

#[test]
fn shutdown_fails_waiting_claims_and_finishes_reports() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let api = Api::start(&sandbox, &[]);
    let body = json!({"jobs": [{"token": api.claim()["token"]}]}).to_string();
    let mut poll = api.begin(CLAIM, LONG_POLL.len());
    poll.write_all(LONG_POLL.as_bytes()).unwrap();
    let mut ack = api.begin(ACK, body.len());

    api.relay.signal(Signal::TERM);
    Reply::read(CLAIM, poll).assert_error(503, "unavailable", "shutting down");
    ack.write_all(body.as_bytes()).unwrap();
    assert_eq!(Reply::read(ACK, ack).json["results"][0]["status"], "ok");
    let (code, log) = api.relay.wait_for_exit();
    assert_eq!(code, 0, "{log:?}");
    assert_eq!(sandbox.column(&id, "status"), "PUBLISHED");
}

#[test]
fn a_stopping_relay_accepts_reports_until_its_jobs_have_ended() {
    let sandbox = sandbox();
    let ids = ["first", "second"].map(|job_type| sandbox.enqueue_job("mail", job_type, &[]));
    let api = Api::start(&sandbox, &["--set", "relay.shutdown_grace=1h", "--set", "queues.mail.lease=1h"]);
    let (first, second) = (api.claim(), api.claim());
    api.relay.signal(Signal::TERM);
    api.relay.wait_for_log("waiting for the workers");
    api.send(CLAIM, &[], "{}").assert_error(503, "unavailable", "shutting down");
    assert_eq!(api.report(HEARTBEAT, &first, json!({})), "ok");
    assert_eq!(api.report(ACK, &first, json!({})), "ok");
    // The stopping relay must also notice an outcome that another relay records.
    assert_eq!(Api::start(&sandbox, &[]).report(ACK, &second, json!({})), "ok");
    assert_eq!(api.relay.wait_for_exit().0, 0);
    assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PUBLISHED"; 2]);
}

#[test]
fn a_stopping_relay_waits_for_a_job_only_until_its_lease_ends() {
    let sandbox = sandbox();
    sandbox.enqueue_job("mail", "welcome", &[]);
    let api = Api::start(&sandbox, &["--set", "relay.shutdown_grace=1h", "--set", "queues.mail.lease=1h"]);
    api.claim();
    api.relay.signal(Signal::TERM);
    api.relay.wait_for_log("waiting for the workers");
    sandbox.sql("UPDATE outbox_claims SET lease_until = claimed_at");
    let (code, log) = api.relay.wait_for_exit();
    assert_eq!(code, 0, "{log:?}");
}
