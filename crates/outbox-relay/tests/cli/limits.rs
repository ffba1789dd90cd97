//! Tests the settings `max_in_flight`, `rate_limit` and `rate_burst`, and the diagnosis of a queue that waits for them.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::console::Console;
use crate::sandbox::{Sandbox, wait_until};

#[test]
fn an_invalid_limit_is_named() {
    let sandbox = Sandbox::migrated();
    for (key, values, hint) in [
        ("max_in_flight", &["0", "-1", "1.5", "\"ten\"", "true", "4294967296"][..], "a whole number from 1"),
        ("rate_limit", &["100", "\"0/s\"", "\"1/d\"", "\"0.5/s\"", "\"\""], "\"100/s\""),
        ("rate_burst", &["0", "1000001", "\"off\""], "a whole number from 1 to 1000000"),
        ("alert_after_waiting", &["\"soon\"", "300"], "a duration"),
        ("alert_after_running", &["\"0s\""], "must be longer"),
        ("rate_burst", &["5"], "set rate_limit, or remove rate_burst"),
    ] {
        for value in values {
            sandbox.write("bad.toml", &format!("[queues.mail]\nworkers = true\n{key} = {value}"));
            let name = format!("queues.mail.{key}");
            sandbox.run(&["run", "--once", "--config", "bad.toml"]).assert_error(78, &[&name, hint]);
        }
    }
    let environment =
        [("OUTBOX_QUEUES__DEFAULT__MAX_IN_FLIGHT", "3"), ("OUTBOX_QUEUES__DEFAULT__RATE_LIMIT", "off")];
    sandbox.run_with(&["run", "--once"], &environment).success();
    assert_eq!(sandbox.json(&["actions"])[0]["filter"], "default: max_in_flight = 3");
    let environment =
        [("OUTBOX_QUEUES__DEFAULT__RATE_LIMIT", "9/s"), ("OUTBOX_QUEUES__DEFAULT__RATE_BURST", "2")];
    sandbox.run_with(&["run", "--once"], &environment).success();
    assert_eq!(sandbox.json(&["actions"])[0]["filter"], "default: rate_limit = \"9/s\" with rate_burst = 2");
}

#[test]
fn a_drain_waits_for_the_limits() {
    let sandbox = Sandbox::migrated();
    let ids = ["1", "2", "3", "4", "5"].map(|key| {
        sandbox.enqueue_job("mail", "welcome", &[]);
        sandbox.enqueue(key)
    });
    sandbox.sql(
        "CREATE TABLE in_flight (queue TEXT, claimed INTEGER);
         CREATE TRIGGER record_claim AFTER INSERT ON outbox_claims BEGIN
             INSERT INTO in_flight SELECT NEW.queue, sum(task_count) FROM outbox_claims;
         END",
    );
    let drain = |queue, command: &[&str]| {
        let [slots, rate] =
            ["max_in_flight=1", "rate_limit=2/s"].map(|limit| format!("--set=queues.{queue}.{limit}"));
        let started = Instant::now();
        let output = sandbox.run(&[&command[..1], &[&slots, &rate], &command[1..]].concat()).success();
        // The bucket starts with two tokens, and the other three take 1.5 s. A slow machine only adds to that.
        assert!(started.elapsed() > Duration::from_millis(1400), "{queue}: the rate limit was ignored");
        let peak = format!("(SELECT max(claimed) FROM in_flight WHERE queue = '{queue}')");
        assert_eq!(sandbox.column(&ids[0], &peak), "1", "{queue}: max_in_flight was ignored");
        output
    };
    drain("default", &["run", "--once"]);
    assert_eq!(sandbox.delivered().len(), 5);
    let work =
        ["work", "mail", "--once", "--concurrency=5", "--set=queues.mail.workers=true", "--", "echo", "sent"];
    assert_eq!(drain("mail", &work), "sent\n".repeat(5));
}

#[test]
fn a_queue_that_waits_for_its_rate_limit_is_explained() {
    let sandbox = Sandbox::migrated();
    let [_, second] = ["1", "2"].map(|key| sandbox.enqueue(key));
    let relay = sandbox.start(&["run", "--set=queues.default.rate_limit=1/h"]);
    wait_until("the first event", || {
        sandbox.delivered().len() == 1 && sandbox.json(&["relays"]) != json!([])
    });
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 600000");
    let reasons = sandbox.json(&["why"]);
    assert_eq!(
        json!([reasons[0]["code"], reasons[0]["severity"], reasons[1]]),
        json!(["limited", "can-wait", null])
    );
    assert!(sandbox.run(&["why", &second]).success().contains("claimed at 1/h"));
    assert!(sandbox.run(&["status"]).success().contains("limited"));
    sandbox.run(&["check"]).success();
    sandbox.run(&["forget", "default"]).assert_error(1, &["would lift its limits"]);
    let console = Console::start(sandbox, &[]);
    assert!(console.get("/").contains("waiting for its rate_limit"));

    // The running relay obeys the latest declaration.
    console.sandbox.run(&["run", "--once"]).success();
    assert_eq!(console.sandbox.delivered().len(), 2);
    drop(relay);
}

#[test]
fn a_burst_of_jobs_starts_and_the_rest_wait_for_the_rate_limit() {
    let sandbox = Sandbox::migrated();
    for _ in 0..3 {
        sandbox.enqueue_job("mail", "welcome", &[]);
    }
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 600000");
    sandbox.write("outbox.toml", "queues.mail = { workers = true, rate_limit = '1/h', rate_burst = 2 }");
    let _worker = sandbox.start(&["work", "mail", "--", "true"]);
    wait_until("the burst has ended", || {
        let reasons = sandbox.json(&["why"]);
        reasons[0]["waiting"] == 1 && reasons.to_string().contains("claimed at 1/h, with a rate_burst of 2")
    });
    assert_eq!(sandbox.json(&["jobs"])[0]["policy"]["rate_burst"], 2);
}

#[test]
fn jobs_that_wait_for_max_in_flight_do_not_need_more_workers() {
    let sandbox = Sandbox::migrated();
    for _ in 0..2 {
        sandbox.enqueue_job("mail", "welcome", &[]);
    }
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 600000");
    let policy = ["--set=queues.mail.workers=true", "--set=queues.mail.max_in_flight=1"];
    let script = ["--concurrency=2", "--", "sh", "-c", "while echo running; do sleep 1; done"];
    let worker = sandbox.start(&[&["work", "mail"], &policy[..], &script].concat());
    worker.wait_for_output("running");
    let reasons = sandbox.json(&["why"]);
    assert_eq!(json!([reasons[0]["code"], reasons[0]["waiting"], reasons[1]]), json!(["limited", 1, null]));
    assert_eq!(sandbox.json(&["jobs"])[0]["policy"]["max_in_flight"], 1);
    let console = Console::start(sandbox, &[]);
    assert!(console.get("/jobs").contains("waiting for its limit"));

    // The worker is killed, so its claim remains.
    drop(worker);
    console.sandbox.sql("UPDATE outbox_claims SET claimed_at = claimed_at - 600000");
    console.sandbox.sql("UPDATE outbox_relays SET seen_at = seen_at - 600000");
    let reasons = console.sandbox.json(&["why"]).to_string();
    assert!(reasons.contains("keeps its slots until") && !reasons.contains("To go faster"), "{reasons}");
}

#[test]
fn removing_a_limit_warns_but_changing_it_does_not() {
    let sandbox = Sandbox::migrated();
    let run = |extra: &[&str]| {
        let job_queue = ["--set=queues.mail.workers=true", "--set=queues.mail.ordering=none"];
        let outcome = sandbox.run(&[&["run", "--once"], &job_queue[..], extra].concat());
        assert_eq!(outcome.code, 0, "{outcome:?}");
        outcome.stderr.lines().filter(|line| line.contains("removed a limit")).collect::<String>()
    };
    for (queue, limit, first, second) in [
        ("default", "rate_limit", "5/s", "7/s"),
        ("default", "max_in_flight", "5", "7"),
        ("mail", "rate_limit", "5/s", "7/s"),
        ("mail", "max_in_flight_per_key", "5", "7"),
    ] {
        for value in [first, second] {
            assert_eq!(run(&[&format!("--set=queues.{queue}.{limit}={value}")]), "");
        }
        let warning = run(&[]);
        let words = ["WARN", queue, limit, &format!("was={second}")];
        assert!(words.iter().all(|word| warning.contains(word)), "{words:?}: {warning}");
    }
}
