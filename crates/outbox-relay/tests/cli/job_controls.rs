//! Tests unique jobs and `max_in_flight_per_key` in the commands and the web console.

use serde_json::json;

use crate::console::Console;
use crate::jobs::{assert_contains, unconfigured};
use crate::sandbox::wait_until;

#[test]
fn a_merged_job_links_to_the_job_that_ran() {
    let sandbox = unconfigured();
    let [first, merged, _] =
        ["1", "1", "2"].map(|key| sandbox.enqueue_job("mail", "digest", &["--unique", key]));
    sandbox.run(&["work", "mail", "--once", "--", "sh", "-c", "echo ran >> runs"]).success();
    // The worker's final heartbeat stores its counts.
    assert_eq!(sandbox.json(&["jobs"])[0]["types"][0]["acks"], 2);
    assert_eq!(sandbox.read("runs"), "ran\nran\n");
    assert_eq!(sandbox.json(&["show", &merged])["job"]["merged_into"], first);
    assert_contains(
        &sandbox.run(&["why", &merged]).success(),
        &["was merged", &format!("outbox show {first}")],
    );
    let page = Console::start(sandbox, &[]).get(&format!("/event/{merged}"));
    assert_contains(&page, &[&format!("<dt>Merged into</dt><dd><a href=\"/event/{first}\">")]);
}

#[test]
fn an_invalid_unique_key_is_rejected() {
    let (sandbox, long) = (unconfigured(), "x".repeat(1023));
    for (options, code, error) in [
        (&["--unique", ""][..], 1, "must not be empty"),
        (&["--unique", &long], 1, "unique_key"),
        (&["--unique", "1", "--idempotency-key", "1"], 2, "--idempotency-key"),
        (&["--unique", "1", "--priority", "1"], 2, "--priority"),
        (&["--unique", "1", "--aggregate-type", "User", "--aggregate-id", "1"], 2, "--aggregate-type"),
    ] {
        let outcome = sandbox.run(&[&["enqueue", "--queue", "mail", "--type", "a"], options].concat());
        assert!(outcome.code == code && outcome.stderr.contains(error), "{outcome:?}");
    }
}

#[test]
fn a_limit_per_key_needs_an_unordered_job_queue() {
    let sandbox = unconfigured();
    for (table, hint) in [
        ("workers = true\nordering = \"none\"\nmax_in_flight_per_key = 0", "a whole number from 1"),
        ("workers = true\nmax_in_flight_per_key = 2", "already runs one job per key"),
        ("sink = \"out\"\nordering = \"none\"\nmax_in_flight_per_key = 2", "only to a job queue"),
    ] {
        sandbox.write("bad.toml", &format!("sinks.out.type = \"null\"\n[queues.mail]\n{table}"));
        let outcome = sandbox.run(&["run", "--once", "--config", "bad.toml"]);
        outcome.assert_error(78, &["queues.mail.max_in_flight_per_key", hint]);
    }
}

#[test]
fn keys_at_their_limit_are_named_and_reported_once_they_stall() {
    let sandbox = unconfigured();
    let key = ["--aggregate-type", "Tenant", "--aggregate-id", "acme"];
    let [running, parked] = [(); 2].map(|()| sandbox.enqueue_job("mail", "export", &key));
    let policy = "workers = true\nordering = \"none\"\nmax_in_flight_per_key = 1";
    sandbox.write("limit.toml", &format!("[queues.mail]\n{policy}"));
    let script = "while echo running; do sleep 1; done";
    let _worker =
        sandbox.start(&["work", "mail", "--config=limit.toml", "--concurrency=2", "--", "sh", "-c", script]);
    wait_until("the limit", || sandbox.json(&["jobs"])[0]["limited_keys"] == json!(["Tenant/acme"]));

    let text = |command: &[&str]| sandbox.run(command).stdout;
    assert_contains(&text(&["jobs"]), &["max_in_flight_per_key=1", "Keys at their limit: Tenant/acme"]);
    assert_contains(&text(&["why"]), &["1 key is waiting for max_in_flight_per_key", "Tenant/acme"]);
    assert_contains(&text(&["why", &parked]), &["waiting for max_in_flight_per_key", &running]);
    assert_eq!(sandbox.run(&["check"]).code, 0);

    sandbox.sql(
        "UPDATE outbox_claims SET claimed_at = claimed_at - 600000;
         UPDATE outbox_tasks SET created_at = created_at - 600000",
    );
    assert_contains(&text(&["why"]), &["Key Tenant/acme", "for a running job", &running]);
    assert_eq!(sandbox.run(&["check"]).code, 1);
    assert_contains(
        &Console::start(sandbox, &[]).get("/queue?name=mail"),
        &["Keys at their limit</dt><dd>Tenant"],
    );
}
