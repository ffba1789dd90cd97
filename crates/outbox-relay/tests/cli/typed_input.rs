//! Tests that commands accept values as people type them, and report how they understood them.

use serde_json::{Value, json};

use crate::sandbox::{Outcome, Sandbox};

fn run(sandbox: &Sandbox, line: &str) -> Outcome {
    sandbox.run(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the warnings of a successful command.
#[track_caller]
fn warnings(outcome: Outcome) -> String {
    assert_eq!(outcome.code, 0, "{outcome:?}");
    outcome.stderr.lines().filter_map(|line| line.strip_prefix("warning: ")).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn assert_warns(outcome: Outcome, expected: &str) {
    let warnings = warnings(outcome);
    assert!(warnings.contains(expected) && !warnings.contains('\n'), "expected {expected:?} in: {warnings}");
}

/// Returns the aggregate ids of the events that a command lists, sorted.
fn listed(sandbox: &Sandbox, line: &str) -> Vec<String> {
    let events: Vec<Value> =
        serde_json::from_str(&run(sandbox, &format!("{line} --format json")).success()).unwrap();
    let mut ids: Vec<_> =
        events.iter().map(|event| event["aggregate_id"].as_str().unwrap().to_owned()).collect();
    ids.sort();
    ids
}

#[test]
fn commands_that_change_something_name_the_database() {
    let sandbox = Sandbox::migrated();
    let file = sandbox.path("outbox.db").canonicalize().unwrap();
    let expected = format!("Database: {}\n", outbox_sqlite::url_of_file(&file));
    for line in ["migrate up", "enqueue --aggregate-type A --aggregate-id 1", "sweep", "cancel --all"] {
        let outcome = run(&sandbox, line);
        assert!(outcome.stderr.starts_with(&expected) && !outcome.stdout.contains("Database"), "{outcome:?}");
    }
}

#[test]
fn the_time_range_is_shown_in_utc_and_a_missing_zone_is_reported() {
    let sandbox = Sandbox::migrated();
    for command in [&["cancel"][..], &["list"], &["failed", "list"], &["failed", "groups"]] {
        let run = |since, zone| sandbox.run_with(&[command, &["--since", since]].concat(), &[("TZ", zone)]);
        let berlin = "CET-1CEST,M3.5.0,M10.5.0/3";
        let (ambiguous, local) = (run("2024-07-01 14:00", berlin), "write \"2024-07-01 14:00 +02:00\"");
        if command == ["cancel"] {
            ambiguous.assert_error(2, &[local, "14:00 UTC"]);
        } else {
            assert_warns(ambiguous, local);
        }
        assert_eq!(warnings(run("2024-07-01 14:00", "UTC")), "");
        let exact = run("2024-07-01 14:00 +02:00", berlin);
        assert!(exact.stderr.contains("Time range: from 2024-07-01T12:00:00Z until now\n"), "{exact:?}");
        assert_eq!(warnings(exact), "");
    }
}

#[test]
fn ambiguous_values_are_rejected_and_doubtful_filters_cause_a_warning() {
    let sandbox = Sandbox::migrated();
    let web = "status --set sinks.web.type=http --set sinks.web.url=http://127.0.0.1/ --set sinks.web";
    for (line, code, expected) in [
        ("enqueue --aggregate-type A --aggregate-id 1 --delay 5M", 2, "m for minutes"),
        ("cancel --dry-run --since 30M", 2, "m for minutes"),
        ("replay --dry-run --until 23:59:59.999Z", 2, "\"yesterday 23:59:59.999Z\""),
        ("status --set queues.default.failed_keep_for=0", 78, "write \"off\""),
        ("status --set queues.default.keep_for=0", 78, "write \"forever\""),
        ("status --set queues.default.keep_for=5M", 78, "m for minutes"),
        ("status --set queues.default.retry.max=5M", 78, "queues.default.retry.max"),
        (&format!("{web}.connect_timeout=1M"), 78, "sinks.web.connect_timeout"),
    ] {
        let outcome = run(&sandbox, line);
        assert!(outcome.code == code && outcome.stderr.contains(expected), "{line}: {outcome:?}");
    }
    for (line, expected) in [
        ("cancel --dry-run --type=", "--type is empty"),
        ("list --since 23:59:59.999Z", "read as yesterday"),
        ("list --since 2999-01-01Z", "--since is in the future"),
        ("list --since 2024-03-04Z --until 2024-03-04Z", "the time range is empty"),
    ] {
        assert_warns(run(&sandbox, line), expected);
    }
    run(&sandbox, "enqueue --aggregate-type A --aggregate-id 1").success();
    assert_eq!(sandbox.json(&["cancel", "--dry-run", "--type", ""])["events"], 1);
    for setting in ["batch_bytes=5M", "destination=5M", "lease=5months", "keep_for=0s"] {
        assert_eq!(
            warnings(run(&sandbox, &format!("status --set queues.default.{setting}"))),
            "",
            "{setting}"
        );
    }
}

#[test]
fn standard_error_stays_json_with_json_logs() {
    let sandbox = Sandbox::migrated();
    let outcome = run(&sandbox, "cancel --type= --log json");
    let entries: Vec<Value> =
        outcome.stderr.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (level, text) in [("INFO", "Database: "), ("WARN", "--type is empty")] {
        let is_match =
            |entry: &Value| entry["level"] == level && entry["message"].as_str().unwrap().contains(text);
        assert_eq!(entries.iter().filter(|entry| is_match(entry)).count(), 1, "{outcome:?}");
    }
}

#[test]
fn ids_and_settings_are_accepted_as_typed() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue("-1001");
    assert!(sandbox.run(&["why", &format!("{id} ")]).success().contains("OrderCreated"));
    assert_eq!(listed(&sandbox, &format!("list --id {id} --id {id}")), ["-1001"]);
    sandbox.run(&["cancel", "--id", &id, "--id", &id]).success();

    for (key, typed, shown) in [
        ("console.actions", "True", "true"),
        ("http.listen", "OFF", "off"),
        ("queues.default.failed_keep_for", "OFF", "off"),
        ("queues.default.keep_for", "Forever", "forever"),
        ("queues.default.keep_for", "1 day 02:00:00", "1day 2h"),
        ("queues.default.on_failed", "Block", "block"),
        ("sweeper.interval", "PT2M", "2m"),
    ] {
        let entries = sandbox.json(&["config", "show", "--set", &format!("{key}={typed}")]);
        let entry = entries.as_array().and_then(|entries| entries.iter().find(|entry| entry["key"] == key));
        assert_eq!(entry.map(|entry| &entry["value"]), Some(&json!(shown)), "{key}={typed}");
    }
    run(&sandbox, "status --set sinks.out.type=File --set sinks.out.envelope=RAW").success();
}

#[test]
fn an_unquoted_zero_leads_to_off_instead_of_a_quoted_zero() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "[queues.mail]\nworkers = true\nfailed_keep_for = 0\n");
    run(&sandbox, "check").assert_error(78, &["it must be a duration", "or \"off\""]);
}

#[test]
fn huge_durations_do_not_cause_a_panic() {
    for huge in ["99999y", "18446744073709551615s"] {
        let sandbox = Sandbox::migrated();
        sandbox.enqueue("1");
        let keys = [
            "queues.default.keep_for",
            "queues.default.failed_keep_for",
            "queues.default.lease",
            "relay.shutdown_grace",
            "store.sqlite.busy_timeout",
            "store.sqlite.checkpoint",
            "sweeper.interval",
        ];
        let settings = keys.map(|key| format!("--set {key}={huge}")).join(" ");
        for command in ["run --once", "sweep", "why", &format!("list --since {huge}"), "replay --all"] {
            run(&sandbox, &format!("{command} {settings}")).success();
        }
        assert_eq!(listed(&sandbox, "list"), ["1"], "the sweep keeps the event");
        run(&sandbox, &format!("work mail --once --timeout {huge} --grace {huge} {settings} -- true"))
            .success();
        assert_eq!(run(&sandbox, &format!("enqueue --type a --delay {huge}")).code, 1);
        assert_eq!(run(&sandbox, &format!("status --set queues.default.publish_timeout={huge}")).code, 78);
    }
}

#[test]
fn lists_filter_by_state_and_type_and_report_an_unknown_queue() {
    let sandbox = Sandbox::migrated();
    let ids = ["cancelled", "discarded", "failed", "other"].map(|name| sandbox.enqueue(name));
    sandbox.run(&["cancel", "--id", &ids[0]]).success();
    sandbox.sql("UPDATE outbox_tasks SET event_type = 'Other' WHERE aggregate_id = 'other'");
    sandbox.sql("UPDATE outbox_tasks SET status = 'FAILED' WHERE status = 'PENDING'");
    sandbox.run(&["failed", "discard", "--id", &ids[1]]).success();
    for (line, expected) in [
        ("list --status Cancelled --limit 1", &["cancelled"][..]),
        ("list --status discarded", &["cancelled", "discarded"]),
        ("list --status canceled --status failed", &["cancelled", "failed", "other"]),
        ("failed list", &["failed", "other"]),
        ("failed list --type Other", &["other"]),
        ("failed list --key Order/failed --since 1h", &["failed"]),
        ("failed list --until 1h", &[]),
    ] {
        assert_eq!(listed(&sandbox, line), expected, "{line}");
    }
    assert!(run(&sandbox, "failed list --since 1h --limit 1").stderr.contains("Showing 1 of 2."));
    for command in ["list", "failed list", "failed groups"] {
        assert_warns(run(&sandbox, &format!("{command} --queue defualt")), "no queue \"defualt\"");
        assert_eq!(warnings(run(&sandbox, &format!("{command} --queue default --type None"))), "");
    }
}

#[test]
fn a_key_is_found_if_its_aggregate_type_contains_a_slash() {
    let sandbox = Sandbox::migrated();
    run(&sandbox, "enqueue --aggregate-type shop/Order --aggregate-id 1").success();
    assert_eq!(listed(&sandbox, "list --key shop/Order/1"), ["1"]);
    assert_eq!(sandbox.json(&["cancel", "--key", "shop/Order/1", "--dry-run"])["events"], 1);

    run(&sandbox, "enqueue --aggregate-type shop --aggregate-id Order/1").success();
    assert_eq!(listed(&sandbox, "list --key shop/Order/1"), ["Order/1"]);
    assert_eq!(listed(&sandbox, "list --key shop\\/Order/1"), ["1"]);
    for expected in [1, 0] {
        assert_eq!(sandbox.json(&["cancel", "--key", "shop/Order/1"])["events"], expected);
    }
    assert_eq!(listed(&sandbox, "list --status waiting"), ["1"]);
}

#[test]
fn show_prints_the_exact_payload_as_json() {
    let sandbox = Sandbox::migrated();
    let show = |content_type: &str, payload: &[u8]| {
        let enqueue = ["enqueue", "--type", "a", "--content-type", content_type, "--payload", "-"];
        let id = sandbox.run_with_input(&enqueue, payload).success();
        sandbox.run(&["show", &id, "--payload", "--format", "json"]).success()
    };
    let shown =
        show("application/json", b"{\r\n\t\"n\": 12345678901234567890.12,\n \"a \\\" b\\\\\": [1e999 ]}");
    assert!(
        shown.ends_with("\"payload\":{\"n\":12345678901234567890.12,\"a \\\" b\\\\\":[1e999]}}\n"),
        "{shown}"
    );
    for (bytes, text, base64) in [(&b"\xff\x00\xfe"[..], json!(null), "/wD+"), (b"a b", json!("a b"), "YSBi")]
    {
        let shown: Value = serde_json::from_str(&show("application/octet-stream", bytes)).unwrap();
        assert_eq!((&shown["payload"], &shown["payload_base64"]), (&text, &json!(base64)));
    }
}
