//! Tests the file sink through the commands that use it.

use std::os::unix::fs::symlink;

use crate::sandbox::{Sandbox, wait_until};

#[test]
fn check_tests_the_path_but_only_a_relay_creates_the_file() {
    let sandbox = Sandbox::migrated();
    symlink("missing/events.jsonl", sandbox.path("link")).unwrap();
    for (path, code) in [("events.jsonl", 0), ("missing/events.jsonl", 1), ("missing/", 1), ("link", 1)] {
        let outcome = sandbox.run(&["check", "--set", &format!("sinks.out.path={path}")]);
        assert!(outcome.code == code && !sandbox.path(path).exists(), "{path}: {outcome:?}");
    }
    let _relay = sandbox.start(&["run"]);
    wait_until("the relay creates the file", || sandbox.path("events.jsonl").exists());
}

#[test]
fn a_line_has_the_content_type_if_the_event_sets_one() {
    let sandbox = Sandbox::migrated();
    let content_type = "application/x-protobuf; type=\"Order\"";
    sandbox.enqueue_job("default", "typed", &["--payload", "raw", "--content-type", content_type]);
    sandbox.run(&["run", "--once"]).success();
    sandbox.enqueue("1");
    sandbox.run(&["run", "--once"]).success();
    let delivered = sandbox.delivered();
    assert_eq!(delivered[0]["content_type"], content_type);
    assert_eq!(delivered[1].get("content_type"), None);
}
