//! Tests the operator commands and the web console on job queues, with no relay and no configuration file.

use serde_json::{Value, json};

use crate::console::Console;
use crate::sandbox::{Running, Sandbox, wait_until};

const KEY: &[&str] = &["--aggregate-type", "User", "--aggregate-id", "1"];

pub(crate) fn unconfigured() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.run(&["migrate", "up"]).success();
    sandbox
}

/// Runs a shell script for each due job in the queue `mail`. Retries and snoozes outlast the test.
fn work_once(sandbox: &Sandbox, script: &str) {
    let policy = ["workers=true", "max_retries=1", "retry.initial=1h", "retry.max=1h"];
    let policy = policy.map(|setting| format!("--set=queues.mail.{setting}"));
    let policy = policy.each_ref().map(String::as_str);
    sandbox.run(&[&["work", "mail", "--once"], &policy[..], &["--", "sh", "-c", script]].concat()).success();
}

/// Starts a worker whose job runs for as long as the worker reads its output.
fn start_long_job(sandbox: &Sandbox) -> Running {
    let worker = sandbox.start(&["work", "mail", "--", "sh", "-c", "while echo running; do sleep 1; done"]);
    worker.wait_for_output("running");
    worker
}

/// Returns one key of each object in a command's JSON output.
fn values(sandbox: &Sandbox, arguments: &[&str], key: &str) -> Value {
    sandbox.json(arguments).as_array().unwrap().iter().map(|object| object[key].clone()).collect()
}

fn status(sandbox: &Sandbox, queue: &str) -> Value {
    sandbox.json(&["status"]).as_array().unwrap().iter().find(|row| row["queue"] == queue).unwrap().clone()
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in: {text}");
    }
}

#[test]
fn enqueue_points_out_likely_mistakes() {
    let sandbox = Sandbox::migrated();
    for (options, code, expected) in [
        ("--queue mail --payload 1", 2, "--type <TYPE>"),
        ("--queue mial --type a", 0, "not in this configuration"),
        ("--type a", 0, "has a sink"),
        ("--queue mail --aggregate-type outbox-job --aggregate-id 1", 0, "is reserved"),
        ("--queue mail --type a", 0, ""),
        ("--aggregate-type User --aggregate-id 1", 0, ""),
    ] {
        let line = format!("enqueue --set=queues.mail.workers=true {options}");
        let outcome = sandbox.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!((outcome.code, outcome.messages().is_empty()), (code, expected.is_empty()), "{outcome:?}");
        assert_contains(&outcome.stderr, &[expected]);
    }
}

#[test]
fn a_new_job_queue_needs_a_worker_and_no_relay() {
    let sandbox = unconfigured();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    assert_eq!(sandbox.json(&["why", &id])["command"], "outbox work mail -- COMMAND");
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 60000");
    assert_eq!(values(&sandbox, &["why"], "code"), json!(["no-worker"]));
    let check = sandbox.run(&["check"]);
    assert!(
        check.code == 1 && !check.stdout.contains("relay") && !check.stdout.contains("sink"),
        "{check:?}"
    );

    work_once(&sandbox, "echo sent");
    sandbox.run(&["check"]).success();
    for command in ["why", "relays", "workers"] {
        assert_eq!(sandbox.json(&[command]), json!([]), "{command}");
    }
    assert_contains(&sandbox.run(&["show", &id, "--payload"]).success(), &["was completed", "Result: sent."]);
    sandbox.run(&["jobs", "mial"]).assert_error(1, &["not a job queue", "did you mean \"mail\"?"]);
}

#[test]
fn a_running_job_has_no_error_and_is_reported_only_when_its_lease_expires() {
    let sandbox = unconfigured();
    let [id, follower] = ["first", "second"].map(|name| sandbox.enqueue_job("mail", name, KEY));
    let worker = start_long_job(&sandbox);
    sandbox.sql("UPDATE outbox_blocked_keys SET since = since - 900000");
    assert_eq!(sandbox.json(&["why"]), json!([]));
    assert_eq!(values(&sandbox, &["workers"], "running"), json!([1]));
    let row = status(&sandbox, "mail");
    assert_eq!(json!([row["sink"], row["workers"], row["blocked_keys"]]), json!(["workers", 1, 0]));
    assert_contains(&sandbox.run(&["show", &id]).success(), &["is running", "1 of 6", "lease ends"]);
    assert_contains(&sandbox.run(&["why", &follower]).success(), &["waiting behind first"]);
    for job in [&sandbox.json(&["show", &id])["event"], &sandbox.json(&["list", "--id", &id])[0]] {
        assert_eq!(json!([job["state"], job["last_error"], job["due_at"]]), json!(["in-flight", null, null]));
    }
    assert_eq!(sandbox.json(&["list", "--expired"]), json!([]));

    wait_until("a heartbeat", || sandbox.json(&["relays"])[0]["version"].is_string());
    drop(worker);
    sandbox.sql("UPDATE outbox_relays SET stopped_at = seen_at");
    assert_contains(&sandbox.run(&["why", &id]).success(), &["a worker that has stopped responding"]);
    sandbox.sql("UPDATE outbox_relays SET stopped_at = NULL");
    sandbox.sql("UPDATE outbox_claims SET lease_until = claimed_at - 60000");
    assert_eq!(values(&sandbox, &["list", "--expired"], "id"), json!([id]));
    assert_eq!(values(&sandbox, &["why"], "code"), json!(["expired-claims"]));
    assert_contains(&sandbox.run(&["show", &id]).success(), &["open transaction", "outbox_ack"]);
    sandbox.paste(sandbox.json(&["why", &id])["command"].as_str().unwrap()).success();
    let shown = sandbox.json(&["show", &id]);
    assert_eq!(shown["job"]["lost_count"], 1);
    assert!(!shown.to_string().contains("no answer"), "{shown}");
}

#[test]
fn results_outlive_the_worker_and_a_snooze_is_no_problem() {
    let sandbox = unconfigured();
    let [broken, _, later] = ["<b>", "fine", "later"].map(|name| sandbox.enqueue_job("mail", name, &[]));
    work_once(
        &sandbox,
        "case $JOB_TYPE in fine) ;; later) exit 75;; *) echo '<i>no route' >&2; exit 3;; esac",
    );
    let queue = &sandbox.json(&["jobs", "mail"])[0];
    let types = &queue["types"];
    assert_eq!(
        [&queue["policy"]["max_retries"], &types[0]["nacks"], &types[1]["acks"], &types[2]["snoozes"]],
        [1; 4]
    );
    assert!(status(&sandbox, "mail")["wait_p99_seconds"].is_number());
    assert_contains(
        &sandbox.run(&["jobs"]).success(),
        &["max_retries=1", "exit status 3: <i>no route", "lag by"],
    );
    assert_eq!(values(&sandbox, &["why"], "code"), json!(["last-attempt"]));
    assert_contains(&sandbox.run(&["check"]).success(), &["note", "one attempt left"]);
    assert_eq!(values(&sandbox, &["list", "--attempts-left", "1"], "id"), json!([broken]));
    assert_contains(&sandbox.run(&["why", &later]).success(), &["snoozed until", "1 of 2"]);
    assert_contains(&sandbox.run(&["actions"]).success(), &["mail: defaults except max_retries=1"]);
    sandbox.run(&["actions", "undo", "1"]).assert_error(1, &["cannot be undone"]);

    let console = Console::start(sandbox, &["--actions"]);
    let page = console.get("/queue?name=mail");
    assert_contains(
        &page,
        &["&lt;b&gt;", "&lt;i&gt;no route", "Wait for a worker", "lag by", "status=snoozed"],
    );
    assert!(!page.contains("\"><b>") && !page.contains("<i>"), "{page}");
    assert_contains(
        &console.get(&format!("/event/{broken}")),
        &["2 of 2", "Attempt 1 failed on worker ", ": exit status 3"],
    );
    let page = console.get("/events?attempts_left=1");
    assert!(page.contains(&broken) && !page.contains(&later) && !page.contains("Cancel waiting"), "{page}");
    assert_eq!(console.request("GET /events?attempts_left=x", &[], "").0, 400);
    assert!(!console.get("/").contains("no relay"));
    assert_contains(&console.get("/relays"), &["No relay is in use"]);
    let page = console.get("/audit");
    assert_contains(&page, &["Changed the policy of mail"]);
    assert!(!page.contains("<button>Undo"), "{page}");
}

#[test]
fn jobs_move_into_and_out_of_a_paused_job_queue() {
    let sandbox = Sandbox::migrated();
    let _worker = sandbox.start(&["work", "mail", "--", "true"]);
    wait_until("the worker", || values(&sandbox, &["workers"], "running") == json!([0]));
    let [stays, leaves] = ["stays", "leaves"].map(|name| sandbox.enqueue_job("mial", name, &[]));
    let typo = sandbox.json(&["why"])[0].clone();
    assert_eq!(typo["title"], "No worker serves queue \"mial\". Did you mean \"mail\"?");
    sandbox.run(&["pause", "mail"]).success();
    sandbox.paste(typo["command"].as_str().unwrap()).success();
    assert_eq!(values(&sandbox, &["why"], "code"), json!(["paused"]));
    sandbox.run(&["move", "--id", &leaves, "--to", "default"]).success();
    assert!(status(&sandbox, "default").get("workers").is_none(), "a queue with a sink has no job figures");
    sandbox.run(&["resume", "mail"]).success();
    wait_until("the moved job", || sandbox.column(&stays, "status") == "PUBLISHED");
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered()[0]["id"], leaves);
}

#[test]
fn enqueue_warns_about_a_priority_that_the_queue_ignores() {
    let sandbox = Sandbox::migrated();
    let with_key = ["--aggregate-type", "User", "--aggregate-id", "1"];
    let warns = |queue, priority, key: &[&str]| {
        let outcome = sandbox
            .run(&[&["enqueue", "--queue", queue, "--type", "a", "--priority", priority], key].concat());
        assert_eq!(outcome.code, 0, "{outcome:?}");
        outcome.stderr.contains("--priority has no effect")
    };
    assert!(warns("default", "1", &[]) && !warns("default", "0", &[]));
    assert!(!warns("mail", "1", &with_key), "the queue's first worker has yet to choose the ordering");
    for (ordering, is_ignored) in [("key", true), ("none", false)] {
        let ordering = format!("--set=queues.mail.ordering={ordering}");
        sandbox
            .run(&["work", "mail", "--once", "--set=queues.mail.workers=true", &ordering, "--", "true"])
            .success();
        assert_eq!((warns("mail", "1", &with_key), warns("mail", "1", &[])), (is_ignored, false));
    }
}
