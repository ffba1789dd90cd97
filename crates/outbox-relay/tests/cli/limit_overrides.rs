//! Tests the options and messages of `outbox limit`. The end-to-end tests cover its effect on both engines.

use serde_json::json;

use crate::sandbox::{Sandbox, wait_until};

#[test]
fn an_invalid_override_changes_nothing() {
    let sandbox = Sandbox::migrated();
    sandbox.run(&["run", "--once"]).success();
    for (options, words) in [
        ("--rate=0/s", ["--rate", "at least 1"]),
        ("--rate=5", ["--rate", "/s"]),
        ("--rate=off", ["--rate", "/s"]),
        ("--max-in-flight=0", ["--max-in-flight", "1"]),
        ("--max-in-flight=4294967296", ["--max-in-flight", "4294967295"]),
        ("--reset --rate=5/s", ["--reset", "--rate"]),
        ("--reset --max-in-flight=2", ["--reset", "--max-in-flight"]),
    ] {
        let outcome =
            sandbox.run(&Vec::from_iter(["limit", "default"].into_iter().chain(options.split(' '))));
        assert!(outcome.code == 2 && words.iter().all(|word| outcome.stderr.contains(word)), "{outcome:?}");
    }
    sandbox.run(&["limit", "defualt", "--rate=5/s"]).assert_error(1, &["defualt"]);
    assert_eq!(sandbox.json(&["actions"]), json!([]));
}

#[test]
fn a_relay_warns_about_the_override_and_only_about_configured_limits_that_it_removes() {
    let sandbox = Sandbox::migrated();
    let warnings = |limits: &[&str]| {
        let outcome = sandbox.run(&[&["run", "--once"], limits].concat());
        assert_eq!(outcome.code, 0, "{outcome:?}");
        ["has overridden", "removed a limit"].map(|text| outcome.stderr.contains(text))
    };
    assert_eq!(warnings(&[]), [false, false]);
    sandbox.run(&["limit", "default", "--rate=5/s"]).success();
    assert_eq!(warnings(&["--set=queues.default.max_in_flight=3"]), [true, false]);
    assert_eq!(warnings(&[]), [true, true]);
}

#[test]
fn a_queue_that_waits_for_its_limit_suggests_an_override() {
    let sandbox = Sandbox::migrated();
    let _ids = ["1", "2"].map(|key| sandbox.enqueue(key));
    let _relay = sandbox.start(&["run", "--set=queues.default.rate_limit=1/h"]);
    wait_until("the first event", || {
        sandbox.delivered().len() == 1 && sandbox.json(&["relays"]) != json!([])
    });
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 600000");
    let advice = sandbox.run(&["why"]).success();
    assert!(advice.contains("outbox limit default"), "{advice}");
}
