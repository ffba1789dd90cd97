//! Tests how the setting `claim_interval` is read and validated.

use crate::sandbox::Sandbox;

const KEY: &str = "queues.default.claim_interval";

#[test]
fn the_interval_comes_from_any_source_and_is_shown_only_for_event_queues() {
    let sandbox = Sandbox::migrated();
    let shown = |flags: &[&str], environment: &[(&str, &str)]| {
        let command = [&["config", "show", "--set=queues.mail.workers=true"], flags].concat();
        let output = sandbox.run_with(&command, environment).success();
        let lines = output.lines().filter(|line| line.contains("claim_interval"));
        lines.flat_map(|line| line.split_whitespace().take(2)).map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(shown(&[], &[]), [KEY, "25ms"]);
    sandbox.write("outbox.toml", &format!("{KEY} = \"10s\"\n{}", sandbox.read("outbox.toml")));
    assert_eq!(shown(&[], &[]), [KEY, "10s"]);
    assert_eq!(shown(&[], &[("OUTBOX_QUEUES__DEFAULT__CLAIM_INTERVAL", "100ms")]), [KEY, "100ms"]);
    assert_eq!(shown(&[&format!("--set={KEY}=0s")], &[]), [KEY, "0s"]);
}

#[test]
fn an_invalid_interval_is_rejected_with_its_fix() {
    let sandbox = Sandbox::migrated();
    let run = |settings: &[&str]| {
        let flags: Vec<_> = settings.iter().map(|setting| format!("--set=queues.{setting}")).collect();
        sandbox.run(&Vec::from_iter(["run", "--once"].into_iter().chain(flags.iter().map(String::as_str))))
    };
    for valid in
        ["default.claim_interval=0s", "default.claim_interval=10s", "default.alert_after_waiting=1ms"]
    {
        run(&[valid]).success();
    }
    run(&["default.claim_interval=10001ms"]).assert_error(78, &[KEY, "0s to 10s"]);
    run(&["default.claim_interval=25"]).assert_error(78, &[KEY, "a duration"]);
    run(&["default.claim_interval=2s", "default.alert_after_waiting=2s"])
        .assert_error(78, &[KEY, "raise alert_after_waiting"]);
    run(&["mail.workers=true", "mail.claim_interval=25ms"])
        .assert_error(78, &["queues.mail.claim_interval", "does not apply to a job queue"]);
}
