//! Tests the `[store]` settings, and the mistakes that would select the wrong database.

use crate::sandbox::Sandbox;

#[test]
fn the_default_database_is_not_created_if_another_was_probably_meant() {
    let sandbox = Sandbox::new();
    let database_url = ("DATABASE_URL", "postgres://app:hunter2@db.invalid/shop");
    for variable in [database_url, ("OUTBOX_STORE__URL_FILE", "")] {
        let outcome = sandbox.run_with(&["migrate", "up"], &[variable]);
        outcome.assert_error(1, &[variable.0, "OUTBOX_STORE__URL=sqlite://outbox.db"]);
        assert!(!outcome.stderr.contains("hunter2") && !sandbox.path("outbox.db").exists(), "{outcome:?}");
    }
    sandbox.write("url", "sqlite://outbox.db");
    for other in
        [("OUTBOX_STORE__URL", "sqlite://outbox.db"), ("OUTBOX_STORE__URL_FILE", "url"), database_url]
    {
        let outcome = sandbox.run_with(&["migrate", "up"], &[database_url, other]);
        assert!(outcome.messages().is_empty(), "{outcome:?}");
    }
}

#[test]
fn a_variable_overrides_a_schedule_whose_name_has_a_hyphen_or_a_capital_letter() {
    let sandbox = Sandbox::new();
    for name in ["my-report", "My_Report"] {
        sandbox
            .write("outbox.toml", &format!("[schedules.{name}]\ncron = \"@daily\"\nqueue = \"reports\"\n"));
        let outcome =
            sandbox.run_with(&["config", "show"], &[("OUTBOX_SCHEDULES__MY_REPORT__CRON", "@hourly")]);
        assert!(outcome.stdout.contains("@hourly") && !outcome.stdout.contains("@daily"), "{outcome:?}");
    }
}

#[test]
fn a_variable_with_a_missing_underscore_suggests_the_right_name() {
    let sandbox = Sandbox::new();
    for (written, intended) in [
        ("STORE_URL", "STORE__URL"),
        ("STORE_URL_FILE", "STORE__URL_FILE"),
        ("STORE_PASSWORD_COMMAND", "STORE__PASSWORD_COMMAND"),
        ("STORE__POSTGRES_SAFETY_SCAN", "STORE__POSTGRES__SAFETY_SCAN"),
        ("QUEUES_MY_MAIL_RETRY_MAX", "QUEUES__MY_MAIL__RETRY__MAX"),
        ("QUEUES_DEFAULT__MAX_RETRIES", "QUEUES__DEFAULT__MAX_RETRIES"),
        ("QUEUES__DEFAULT_SINK", "QUEUES__DEFAULT__SINK"),
        ("QUEUES__DEFAULT__KEEPFOR", "QUEUES__DEFAULT__KEEP_FOR"),
        ("QUEUES_DEFAULT_KEEPFOR", "QUEUES__DEFAULT__KEEP_FOR"),
        ("QUEUE_DEFAULT_KEEP_FOR", "QUEUES__DEFAULT__KEEP_FOR"),
        ("WORKERS_TOKEN_FILE", "WORKERS__TOKEN_FILE"),
        ("SINKS_MY_SINK_PATH", "SINKS__MY_SINK__PATH"),
        ("SINKS__OUT_TYPE", "SINKS__OUT__TYPE"),
        ("SCHEDULES_MY_REPORT_CRON", "SCHEDULES__MY_REPORT__CRON"),
    ] {
        let outcome = sandbox.run_with(&["config", "show"], &[(&format!("OUTBOX_{written}"), "hunter2")]);
        let expected = [format!("OUTBOX_{written} is not"), format!("did you mean OUTBOX_{intended}?")];
        assert!(expected.iter().all(|text| outcome.stderr.contains(text)), "{written}: {outcome:?}");
        assert!(outcome.code == 78 && !outcome.stderr.contains("hunter2"), "{written}: {outcome:?}");
    }
    // Kubernetes sets such variables for services named `outbox` and `outbox-workers`.
    for foreign in ["OUTBOX_SERVICE_HOST", "OUTBOX_PORT_9464_TCP", "OUTBOX_WORKERS_PORT", "OUTBOX_WORKERS"] {
        let outcome = sandbox.run_with(&["config", "show"], &[(foreign, "x")]);
        assert!(outcome.code == 0 && outcome.stderr.is_empty(), "{outcome:?}");
    }
}

#[test]
fn a_database_beside_the_configuration_file_is_pointed_out() {
    let (app, elsewhere) = (Sandbox::migrated(), Sandbox::new());
    let config = app.path("outbox.toml");
    let run =
        |arguments: &[&str]| elsewhere.run(&[&["--config", config.to_str().unwrap()], arguments].concat());
    let fix = format!("sqlite://{}", app.path("outbox.db").canonicalize().unwrap().display());
    let enqueue = ["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1", "--payload", "{}"];
    for arguments in [&["status"][..], &["run", "--once"], &["check"], &["migrate", "up"], &enqueue] {
        let outcome = run(arguments);
        let output = format!("{}{}", outcome.stdout, outcome.stderr);
        assert!(outcome.code == 1 && output.contains(&fix) && !output.contains("migrate up"), "{outcome:?}");
    }
    assert!(!elsewhere.path("outbox.db").exists());
}

#[test]
fn a_password_command_is_validated_and_never_shown() {
    let sandbox = Sandbox::new();
    for command in [r#""echo hunter2""#, r#"["echo", "hunter2"]"#] {
        sandbox.write("outbox.toml", &format!("store.password_command = {command}"));
        let shown = sandbox.run(&["config", "show"]).success();
        assert!(shown.contains("store.password_command") && !shown.contains("hunter2"), "{shown}");
        sandbox.run(&["migrate", "up"]).assert_error(78, &["store.password_command", "only to PostgreSQL"]);
    }
    for command in ["", "[]", r#"[""]"#, r#"["echo", "hunter2""#, r#"["hunter2", 5]"#, "***"] {
        let outcome = sandbox.run(&["config", "show", "--set", &format!("store.password_command={command}")]);
        outcome.assert_error(78, &["store.password_command (--set) is invalid"]);
        assert!(!outcome.stderr.contains("hunter2"), "{outcome:?}");
    }
}
