//! Tests cron schedules: their settings, the policies for missed and overlapping ticks, and their diagnosis.

use serde_json::json;

use crate::console::Console;
use crate::sandbox::{Sandbox, wait_until};

/// Starts the schedule `report`, which has these settings. No process serves its queue.
fn started(settings: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write(
        "outbox.toml",
        &format!("http.listen = \"off\"\n[schedules.report]\nqueue = \"reports\"\n{settings}"),
    );
    sandbox.run(&["migrate", "up"]).success();
    sandbox.run(&["run", "--once"]).success();
    sandbox
}

/// Runs the schedule as if it had last run in 1970, and returns the number of events so far.
fn run_after_downtime(sandbox: &Sandbox) -> usize {
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0");
    sandbox.run(&["run", "--once"]).success();
    sandbox.json(&["list", "--limit", "5000"]).as_array().unwrap().len()
}

#[test]
fn an_invalid_setting_is_named() {
    let sandbox = Sandbox::migrated();
    let valid = ["--set=schedules.a.cron=@daily", "--set=schedules.a.queue=default"];
    for (setting, words) in [
        ("schedules.a.cron=61 * * * *", &["schedules.a.cron", "minute field (0-59)"][..]),
        ("schedules.a.cron=0 0 30 2 *", &["schedules.a.cron", "never fires"]),
        ("schedules.a.timezone=Europe/Berlim", &["schedules.a.timezone", "IANA"]),
        ("schedules.a.payload={a: 1}", &["schedules.a.payload", "not JSON"]),
        ("schedules.a.missed=never", &["schedules.a.missed", "\"latest\""]),
        ("schedules.a.time_zone=UTC", &["schedules.a.time_zone", "\"timezone\""]),
        ("schedules.a.max_retries=3000000000", &["schedules.a.max_retries", "at most"]),
        ("schedules.b.queue=default", &["schedules.b.cron is missing"]),
        ("schedules.b.cron=@daily", &["schedules.b.queue is missing"]),
    ] {
        sandbox.run(&[&["run", "--once"], &valid[..], &["--set", setting]].concat()).assert_error(78, words);
    }
    sandbox.run_with(&["run", "--once"], &[("OUTBOX_SCHEDULES", "set by another program")]).success();
}

#[test]
fn an_outdated_configuration_does_not_make_a_removed_schedule_late() {
    let rest = "[schedules.other]\nqueue = \"reports\"\ncron = \"@yearly\"\n";
    let sandbox = started(&format!("cron = \"@yearly\"\n{rest}"));
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0 WHERE name = 'report'");
    sandbox.write("outdated.toml", &sandbox.read("outbox.toml"));
    let console = Console::start(sandbox, &["--config", "outdated.toml"]);
    let (advice, page) = ("<code>outbox schedules pause report", console.get("/"));
    assert!(page.contains(advice) && !page.contains('`'), "{page}");

    console.sandbox.write("outbox.toml", rest);
    console.sandbox.run(&["run", "--once"]).success();
    let reasons = console.sandbox.json(&["why", "--config", "outdated.toml"]).to_string();
    assert!(!reasons.contains("schedule-late"), "{reasons}");
    wait_until("the console agrees", || !console.get("/").contains(advice));
}

#[test]
fn the_next_ticks_are_listed() {
    let sandbox = started("cron = \"30 2 * * *\"\ntimezone = \"Europe/Berlin\"");
    let next = ["2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"];
    let mut listed = sandbox.json(&["schedules", "--next", "2", "--after", "2027-03-27T02:30:00+01:00"]);
    assert!(listed[0]["in_force_since"].take().is_string());
    assert_eq!(
        listed,
        json!([{
            "name": "report", "cron": "30 2 * * *", "timezone": "Europe/Berlin", "queue": "reports",
            "last_tick": null, "next": next, "late_seconds": 0, "state": "no-process", "in_force_since": null,
            "last_enqueued": null, "last_completed": null, "last_skipped": null, "skipped_ticks": 0,
        }])
    );
    sandbox.run(&["check"]).success();
}

#[test]
fn the_policies_decide_which_missed_ticks_are_enqueued() {
    for (settings, events) in [
        ("cron = \"@daily\"", 1),
        ("cron = \"@daily\"\nmissed = \"all\"", 1000),
        ("cron = \"@daily\"\nmissed = \"all\"\noverlap = \"skip\"", 1),
        ("cron = \"0 0 29 2 *\"\nmissed = \"skip\"", 0),
        ("cron = \"0 0 29 2 *\"", 1),
    ] {
        let sandbox = started(settings);
        assert_eq!(run_after_downtime(&sandbox), events, "{settings}");
        assert!(sandbox.json(&["schedules"])[0]["last_tick"].is_string(), "{settings}");
    }
    assert!(run_after_downtime(&started("cron = \"* * * * * *\"\nmissed = \"skip\"")) > 0);
}

#[test]
fn a_drain_delivers_the_due_tick_with_the_same_id_each_time() {
    let sandbox = started(
        "cron = \"0 0 29 2 *\"\npayload = '{\"n\": 1e400}'\n\
         [queues.reports]\nsink = \"out\"\npublished = \"delete\"\n[sinks.out]\ntype = \"file\"\npath = \"out\"",
    );
    assert_eq!([run_after_downtime(&sandbox), run_after_downtime(&sandbox)], [0, 0]);
    assert_eq!(sandbox.json(&["schedules", "runs", "report"])[0]["result"], "completed");
    let lines = sandbox.read("out");
    let ids: Vec<_> = lines.lines().map(|line| line.split('"').nth(3).unwrap()).collect();
    assert!(matches!(ids[..], [first, second] if first == second), "{lines}");
    for part in ["\"outbox-schedule\"", "\"event_type\":\"report\"", "-02-29T00:00:00Z\"", "{\"n\": 1e400}"] {
        assert!(lines.contains(part), "{part} is missing in {lines}");
    }
}

#[test]
fn check_notes_a_schedule_that_cannot_run() {
    let sandbox = Sandbox::migrated();
    let settings =
        ["queues.reports.workers=true", "schedules.nightly.cron=@daily", "schedules.nightly.queue=Reports"];
    let [queue, cron, target] = settings.map(|setting| format!("--set={setting}"));
    let output = sandbox.run(&["check", "--set=workers.listen=off", &queue, &cron, &target]).success();
    for note in ["No running process has schedule \"nightly\"", "Did you mean \"reports\"?"] {
        assert!(output.lines().any(|line| line.starts_with("note") && line.contains(note)), "{output}");
    }
}

#[test]
fn a_late_schedule_is_reported_until_it_runs() {
    let sandbox = started("cron = \"0 0 29 2 *\"\nmissed = \"skip\"");
    assert_eq!(codes(&sandbox), ["schedule-not-started"]);
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0");
    let reason = &sandbox.json(&["why"])[0];
    assert_eq!([&reason["code"], &reason["queue"]], ["schedule-late", "reports"]);
    assert!(reason["text"].as_str().unwrap().contains("1972-02-29T00:00:00Z"), "{reason}");
    assert_eq!(sandbox.run(&["check"]).code, 1);
    assert!(sandbox.json(&["schedules"])[0]["late_seconds"].as_u64().unwrap() > 86_400);
    let console = Console::start(sandbox, &[]);
    assert!(console.get("/").contains(" late.</h1>") && console.get("/jobs").contains(" late)"));
    console.sandbox.run(&["work", "other", "--once", "--", "true"]).success();
    assert_eq!(codes(&console.sandbox), ["schedule-not-started"]);
}

#[test]
fn the_schedule_of_a_crashed_process_is_known_from_its_heartbeat() {
    let sandbox = Sandbox::migrated();
    let relay =
        sandbox.start(&["run", "--set=schedules.a.cron=0 0 29 2 *", "--set=schedules.a.queue=default"]);
    relay.wait_for_log("started a new schedule");
    wait_until("a heartbeat", || sandbox.json(&["relays"]) != json!([]));
    drop(relay);
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0");
    assert_eq!(sandbox.json(&["why"])[0]["code"], "schedule-late");
    sandbox.sql("UPDATE outbox_relays SET seen_at = seen_at - 600000");
    assert!(sandbox.json(&["why"]).to_string().contains("If you have retired the schedule"));
}

#[test]
fn a_schedule_can_be_run_as_soon_as_its_start_is_logged() {
    let sandbox = Sandbox::migrated();
    let relay =
        sandbox.start(&["run", "--set=schedules.a.cron=0 0 29 2 *", "--set=schedules.a.queue=default"]);
    relay.wait_for_log("started a new schedule");
    drop(relay);
    sandbox.run(&["schedules", "run", "a"]).success();
}

fn codes(sandbox: &Sandbox) -> Vec<String> {
    let reasons = sandbox.json(&["why"]);
    let codes = reasons.as_array().unwrap().iter().map(|reason| reason["code"].as_str().unwrap().to_owned());
    codes.filter(|code| code.starts_with("schedule-")).collect()
}

#[test]
fn an_operator_runs_pauses_and_resumes_a_schedule() {
    let sandbox =
        started("cron = \"0 0 29 2 *\"\noverlap = \"skip\"\npayload = '{\"n\": 1}'\nmax_retries = 0");
    sandbox.run(&["schedules", "pause", "report"]).success();
    assert_eq!(codes(&sandbox), ["schedule-paused"]);
    sandbox.run(&["check"]).success();

    let id = sandbox.json(&["schedules", "run", "report"])["id"].clone();
    assert_eq!(sandbox.column(id.as_str().unwrap(), "payload"), r#"{"n": 1}"#);
    assert!(sandbox.run(&["schedules", "run", "report"]).error(1).contains("previous run is unfinished"));
    sandbox.run(&["work", "reports", "--once", "--", "false"]);
    let run = &sandbox.json(&["schedules", "runs", "report"])[0];
    assert_eq!([&run["id"], &run["result"], &run["manual"]], [&id, &json!("failed"), &json!(true)]);

    sandbox.run(&["schedules", "resume", "report"]).success();
    assert_eq!(codes(&sandbox), ["schedule-not-started"]);
    let actions = sandbox.json(&["actions"]);
    let actions: Vec<_> =
        actions.as_array().unwrap().iter().filter(|action| action["filter"] == "report").collect();
    let kinds: Vec<_> = actions.iter().map(|action| &action["what"]).collect();
    assert_eq!(kinds, ["resume-schedule", "run-schedule", "pause-schedule"]);
    for command in ["run", "pause", "resume", "runs"] {
        let error = sandbox.run(&["schedules", command, "reprot"]).error(1);
        assert!(error.contains("\"reprot\"") && error.contains("outbox schedules --all"), "{error}");
    }
}

#[test]
fn the_console_operates_a_schedule_and_keeps_its_name_as_text() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "outbox.toml",
        "http.listen = \"off\"\nschedules.'a&<b>' = { cron = \"0 0 29 2 *\", queue = \"default\" }",
    );
    sandbox.run(&["migrate", "up"]).success();
    sandbox.run(&["run", "--once"]).success();
    let (console, name) = (Console::start(sandbox, &["--actions"]), "a%26%3Cb%3E");
    assert!(console.get("/jobs").contains(&format!("/schedule?name={name}")));
    for (what, shown) in [("run", "Started by an operator"), ("pause", "is paused"), ("resume", ">Pause<")] {
        assert_eq!(console.submit("/do", &format!("what={what}-schedule&schedule={name}")).0, 303);
        let page = console.get(&format!("/schedule?name={name}"));
        assert!(page.contains(shown) && !page.contains("<b>"), "{page}");
    }
    assert!(console.get("/audit").contains("outbox schedules pause"));
    assert_eq!(console.request("GET /schedule?name=other", &[], "").0, 404);
}

#[test]
fn a_long_series_of_skipped_ticks_fails_the_check_until_the_run_ends() {
    let sandbox = started("cron = \"* * * * *\"\nmissed = \"all\"\noverlap = \"skip\"");
    sandbox.sql("UPDATE outbox_schedules SET last_tick = last_tick - 65 * 60000");
    sandbox.run(&["run", "--once"]).success();
    assert!(sandbox.json(&["schedules"])[0]["skipped_ticks"].as_u64().unwrap() >= 64);
    let check = sandbox.run(&["check"]).stdout;
    assert!(check.lines().any(|line| line.starts_with("FAIL") && line.contains("has skipped")), "{check}");
    sandbox.run(&["cancel", "--queue", "reports", "--yes"]).success();
    assert_eq!(codes(&sandbox), ["schedule-not-started"]);
}

#[test]
fn of_two_definitions_the_newer_is_in_force_until_its_processes_stop() {
    let sandbox = started("cron = \"0 0 29 2 *\"");
    let old = sandbox.start(&["run"]);
    old.wait_for_log("relay started");
    let new = sandbox.start(&["run", "--set=schedules.report.queue=other"]);
    new.wait_for_log("changed the definition of a schedule");
    // A restart with the replaced definition does not bring it back.
    wait_until("the conflict to be reported", || codes(&sandbox) == ["schedule-conflict"]);
    let restarted = sandbox.start(&["run"]);
    restarted.wait_for_log("another process defines the schedule differently");
    assert_eq!(sandbox.run(&["check"]).code, 1);
    assert_eq!(sandbox.json(&["schedules"])[0]["queue"], "other");

    new.signal(rustix::process::Signal::TERM);
    wait_until("the old definition to return", || {
        sandbox.json(&["schedules", "run", "report"])["queue"] == "reports"
    });
    assert_eq!(codes(&sandbox), [""; 0]);
}

#[test]
fn an_edit_during_an_upgrade_is_known_from_the_earlier_heartbeat() {
    let sandbox = started("cron = \"0 0 29 2 *\"\n[relay]\nname = \"fixed\"");
    let old = sandbox.start(&["run"]);
    wait_until("a heartbeat", || sandbox.json(&["relays"]) != json!([]));
    drop(old);
    sandbox.sql("UPDATE outbox_schedules SET state = '{}', definition = NULL, last_tick = 0");
    sandbox.sql("UPDATE outbox_relays SET report = json_remove(report, '$.schedules.report.version')");
    sandbox.start(&["run", "--set=schedules.report.cron=0 1 1 1 *"]).wait_for_log("changed the definition");
    assert_eq!(sandbox.json(&["list"]), json!([]));
}

#[test]
fn a_misleading_expression_is_rejected_unless_it_is_stored() {
    let sandbox = started("cron = \"0 0 1 * *\"");
    sandbox
        .run(&["check", "--set=schedules.report.cron=0 0 */90 * *"])
        .assert_error(78, &["schedules.report.cron", "Write 1"]);
    sandbox.sql("UPDATE outbox_schedules SET definition = replace(definition, '0 0 1 ', '0 0 */90 ')");
    sandbox.write("outbox.toml", "");
    sandbox.run(&["schedules", "run", "report"]).success();
}

#[test]
fn a_preview_needs_no_database_but_does_not_hide_a_broken_one() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "schedules.test = { queue = 'reports', cron = '0 9 * * MON#1' }");
    let preview = || sandbox.run(&["schedules", "--next", "3"]);
    assert_eq!(preview().success().matches("T09:00:00Z").count(), 3);
    assert!(!sandbox.path("outbox.db").exists());
    sandbox.run(&["schedules"]).assert_error(1, &["does not exist"]);
    sandbox.write("outbox.db", "");
    assert_eq!(preview().success().matches("T09:00:00Z").count(), 3);
    sandbox.write("outbox.db", "This text is not a SQLite database.");
    assert_eq!(preview().code, 1);
}
