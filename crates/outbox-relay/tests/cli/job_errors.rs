//! Tests what `outbox work` stores and logs about failures, and how `outbox show` displays them.

use rustix::process::Signal;

use crate::sandbox::{Sandbox, wait_until};

fn once<'a>(options: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&["work", "mail", "--once"], options, &["--", "sh", "-c", script]].concat()
}

#[test]
fn only_show_displays_the_output_of_a_failure_and_it_escapes_it() {
    let sandbox = Sandbox::migrated();
    let [id, _] = [(); 2].map(|()| sandbox.enqueue_job("mail", "welcome", &[]));
    let script = r#"seq 30000 >&2; printf "Error: full\n\tat \033[2J$JOB_ID\n\nNode.js v20\n" >&2; exit 65"#;
    let log = sandbox.run(&once(&[], script)).stderr;
    assert!(log.contains(r#"error="exit status 65: Error: full""#), "{}", &log[log.len() - 1000..]);
    assert_eq!(sandbox.column(&id, "last_error"), "exit status 65: Error: full");
    assert_eq!(sandbox.json(&["failed", "groups"])[0]["count"], 2);
    let shown = sandbox.run(&["show", &id]).success();
    for text in ["| 30000\n", &format!("|     at \\u{{1b}}[2J{id}\n"), "| Node.js v20\n", "retry the job"] {
        assert!(shown.contains(text), "{text:?} is missing in: {shown}");
    }
    assert!(!shown.contains("| 29000\n") && !shown.contains("outbox-job"), "{shown}");
}

#[test]
fn a_timeout_keeps_the_output() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.run(&once(&["--timeout", "8s"], "echo connecting >&2; exec sleep 3600")).success();
    let expected = "timed out after 8s\nkilled by signal 15\nconnecting";
    assert_eq!(sandbox.json(&["show", &id])["tries"][0]["error"], expected);
}

#[test]
fn show_counts_the_snoozes_and_gives_the_reason() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    for script in ["exit 75", "echo the server is down >&2; exit 75"] {
        sandbox.sql("UPDATE outbox_tasks SET available_at = 1 WHERE available_at IS NOT NULL");
        sandbox
            .run(&once(&["--set=queues.mail.workers=true", "--set=queues.mail.retry.initial=5m"], script))
            .success();
    }
    let shown = sandbox.json(&["show", &id]);
    assert!(
        shown["job"]["snooze_count"] == 2 && shown["job"]["snooze_reason"] == "the server is down",
        "{shown}"
    );
    let why = shown["why"].to_string();
    assert!(why.contains("snoozed until") && why.contains("2 times") && !why.contains("Last error"), "{why}");
}

#[test]
fn show_counts_interrupted_runs_and_jobs_does_not_count_them_as_snoozes() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue_job("mail", "export", &[]);
    for _ in 0..2 {
        let worker = sandbox.start(&[
            "work",
            "mail",
            "--grace",
            "0s",
            "--",
            "sh",
            "-c",
            "echo started; exec sleep 3600",
        ]);
        worker.wait_for_output("started");
        worker.signal(Signal::TERM);
        assert_eq!(worker.wait_for_exit().0, 0);
    }
    let job = &sandbox.json(&["show", &id])["job"];
    assert!(job["interrupted"] == true && job["snooze_count"] == 2 && job["attempt"] == 1, "{job}");
    let shown = sandbox.run(&["show", &id]).success();
    assert!(shown.contains("the worker shut down before the job finished"), "{shown}");
    let runs = &sandbox.json(&["jobs"])[0]["types"][0];
    assert!(runs["interruptions"] == 2 && runs["snoozes"] == 2, "{runs}");
}

#[test]
fn show_and_workers_name_the_worker_whose_attempts_fail() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let _worker = sandbox.start(&["work", "mail", "--set=relay.name=broken", "--", "sh", "-c", "exit 65"]);
    wait_until("the failure to be reported", || sandbox.json(&["workers"])[0]["recent_failures"] == 1);
    let (worker, attempt) = (&sandbox.json(&["workers"])[0], &sandbox.json(&["show", &id])["tries"][0]);
    assert!(attempt["worker"] == worker["worker"] && attempt["error"] == "exit status 65", "{attempt}");
    assert!(sandbox.run(&["show", &id]).success().contains("on worker broken-"));
    assert!(sandbox.run(&["workers"]).success().contains("1 of 1"));
    assert_eq!(sandbox.column(&id, "last_error"), "exit status 65");
}

#[test]
fn secrets_are_redacted_in_errors_and_hidden_only_by_the_flag() {
    let sandbox = Sandbox::migrated();
    let environment =
        [("OUTBOX_SINKS__HOOK__SECRET", "hunter22"), ("PGPASSWORD", "swordfish"), ("OWN", "kept")];
    for (options, expected) in [(&[][..], "*** *** kept"), (&["--hide-secrets"], "unset unset kept")] {
        let id = sandbox.enqueue_job("mail", "welcome", &[]);
        let script = "echo ${OUTBOX_SINKS__HOOK__SECRET-unset} ${PGPASSWORD-unset} $OWN >&2; exit 65";
        sandbox.run_with(&once(options, script), &environment).success();
        assert_eq!(sandbox.json(&["show", &id])["tries"][0]["error"], format!("exit status 65: {expected}"));
    }
}

#[test]
fn a_failure_after_an_sql_ack_is_logged() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    let script = "echo started; while [ -e outbox.db -a ! -e go ]; do sleep 0.1; done; echo cleanup failed >&2; exit 1";
    let worker = sandbox.start(&once(&[], script));
    worker.wait_for_output("started");
    sandbox.sql("INSERT INTO outbox_ack (token) SELECT job_id || '.' || token FROM outbox_claims");
    sandbox.write("go", "");
    assert!(worker.wait_for_log("job failed after its ack").contains("exit status 1: cleanup failed"));
    assert_eq!(sandbox.column(&id, "status"), "PUBLISHED");
}

#[test]
fn a_worker_warns_about_a_paused_or_misspelled_queue() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue_job("mail", "welcome", &[]);
    let log = |queue| sandbox.run(&["work", queue, "--once", "--", "true"]).stderr;
    assert!(log("mial").contains(r#"similar="mail""#));
    assert!(!log("mail").contains("WARN") && !log("thumbnails").contains("WARN"));
    sandbox.run(&["pause", "mail"]).success();
    assert!(log("mail").contains("outbox resume mail"));
}

#[test]
fn why_shows_the_error_if_the_database_rejects_an_outcome() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.sql(
        "CREATE TRIGGER audit BEFORE UPDATE ON outbox_tasks WHEN NEW.status = 'PUBLISHED'
         BEGIN SELECT RAISE(ABORT, 'the audit table is full'); END",
    );
    let _worker = sandbox.start(&["work", "mail", "--", "true"]);
    wait_until("the error to be reported", || {
        let reason = sandbox.json(&["why"])[0].clone();
        reason["severity"] == "needs-you" && reason["text"].to_string().contains("the audit table is full")
    });
    sandbox.sql("DROP TRIGGER audit");
    wait_until("the report to end", || sandbox.json(&["why"])[0].is_null());
}
