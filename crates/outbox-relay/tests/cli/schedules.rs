//! Tests cron schedules: their settings, the policies for missed and overlapping ticks, and their diagnosis.

use serde_json::json;

use crate::console::Console;
use crate::sandbox::Sandbox;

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
        ("schedules.b.queue=default", &["schedules.b.cron is missing"]),
        ("schedules.b.cron=@daily", &["schedules.b.queue is missing"]),
    ] {
        sandbox.run(&[&["run", "--once"], &valid[..], &["--set", setting]].concat()).assert_error(78, words);
    }
    sandbox.run_with(&["run", "--once"], &[("OUTBOX_SCHEDULES", "set by another program")]).success();
}

#[test]
fn the_next_ticks_are_listed() {
    let sandbox = started("cron = \"30 2 * * *\"\ntimezone = \"Europe/Berlin\"");
    let next = ["2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"];
    assert_eq!(
        sandbox.json(&["schedules", "--next", "2", "--after", "2027-03-27T02:30:00+01:00"]),
        json!([{
            "name": "report", "cron": "30 2 * * *", "timezone": "Europe/Berlin", "queue": "reports",
            "last_tick": null, "next": next, "late_seconds": 0,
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
    let lines = sandbox.read("out");
    let ids: Vec<_> = lines.lines().map(|line| line.split('"').nth(3).unwrap()).collect();
    assert!(matches!(ids[..], [first, second] if first == second), "{lines}");
    for part in ["\"outbox-schedule\"", "\"event_type\":\"report\"", "-02-29T00:00:00Z\"", "{\"n\": 1e400}"] {
        assert!(lines.contains(part), "{part} is missing in {lines}");
    }
}

#[test]
fn a_late_schedule_is_reported_until_it_runs() {
    let sandbox = started("cron = \"0 0 29 2 *\"\nmissed = \"skip\"");
    assert_eq!(sandbox.json(&["why"]), json!([]));
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0");
    let reason = &sandbox.json(&["why"])[0];
    assert_eq!([&reason["code"], &reason["queue"]], ["schedule-late", "reports"]);
    assert!(reason["text"].as_str().unwrap().contains("1972-02-29T00:00:00Z"), "{reason}");
    assert_eq!(sandbox.run(&["check"]).code, 1);
    assert!(sandbox.json(&["schedules"])[0]["late_seconds"].as_u64().unwrap() > 86_400);
    let console = Console::start(sandbox, &[]);
    assert!(console.get("/").contains(" late</h2>") && console.get("/jobs").contains(" late)"));
    console.sandbox.run(&["work", "other", "--once", "--", "true"]).success();
    assert_eq!(console.sandbox.json(&["why"]), json!([]));
}

#[test]
fn the_schedule_of_a_crashed_process_is_known_from_its_heartbeat() {
    let sandbox = Sandbox::migrated();
    let relay =
        sandbox.start(&["run", "--set=schedules.a.cron=0 0 29 2 *", "--set=schedules.a.queue=default"]);
    relay.wait_for_log("started a new schedule");
    crate::sandbox::wait_until("a heartbeat", || sandbox.json(&["relays"]) != json!([]));
    drop(relay);
    sandbox.sql("UPDATE outbox_schedules SET last_tick = 0");
    assert_eq!(sandbox.json(&["why"])[0]["code"], "schedule-late");
    sandbox.sql("UPDATE outbox_relays SET seen_at = seen_at - 600000");
    assert!(sandbox.json(&["why"]).to_string().contains("If you have removed the schedule"));
}
