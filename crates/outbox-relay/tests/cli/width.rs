//! Tests that the output of commands fits 120 columns.

use std::process::Stdio;

use crate::sandbox::{Sandbox, outcome, wait_until};

const QUEUE: &str = "customer-notifications-with-attachments-eu-west";
const TYPE: &str = "com.example.billing.invoices.SendMonthlyStatementToEveryAccountOwner";

#[test]
fn tables_and_prose_fit_without_losing_ids_errors_or_commands() {
    let sandbox = Sandbox::new();
    let error = "the mail server rejected the message ".repeat(12) + "at-the-very-end";
    sandbox.write(
        "outbox.toml",
        &format!(
            "http.listen = 'off'
             queues.{QUEUE} = {{ workers = true, max_retries = 0 }}
             schedules.{QUEUE} = {{ cron = '0 0 29 2 *', timezone = 'America/Argentina/Buenos_Aires', queue = '{QUEUE}' }}"
        ),
    );
    sandbox.run(&["migrate", "up"]).success();
    let key = ["--aggregate-type", TYPE, "--aggregate-id", "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90"];
    let [failed, _] = [(); 2].map(|()| sandbox.enqueue_job(QUEUE, TYPE, &key));
    let script = format!("echo {error} >&2; exit 1");
    sandbox.run(&["work", QUEUE, "--once", "--", "sh", "-c", &script]).success();
    sandbox.run(&["schedules", "run", QUEUE]).success();
    sandbox.run(&["cancel", "--queue", QUEUE, "--type", TYPE, "--status", "delayed"]).success();
    let _worker = sandbox.start(&["work", QUEUE, "--", "true"]);
    wait_until("the worker", || sandbox.json(&["workers"])[0].is_object());
    let endpoint = "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret, disabled_at, last_error)
                    VALUES ('acme', ?1, ?1, 'https://example.org', 'whsec_' || hex(randomblob(24)), 1000, ?2)";
    let database = rusqlite::Connection::open(sandbox.path("outbox.db")).unwrap();
    database.busy_timeout(crate::sandbox::TIMEOUT).unwrap();
    database.execute(endpoint, [QUEUE, &error]).unwrap();

    let print = |line: &str| {
        let mut command = sandbox.command(&line.split(' ').collect::<Vec<_>>());
        let outcome = outcome(&command.env_remove("COLUMNS").stdin(Stdio::null()).output().unwrap());
        let text = format!("{}{}", outcome.stdout, outcome.messages().join("\n"));
        // A suggested command is never broken, even if it is longer than a line.
        let is_command =
            |line: &str| ["$ outbox ", "`outbox "].iter().any(|start| line.trim_start().starts_with(start));
        assert!(text.lines().all(|line| line.chars().count() <= 120 || is_command(line)), "{line}:\n{text}");
        assert!(text.lines().all(|line| line.matches('`').count() % 2 == 0), "{line}:\n{text}");
        text
    };
    for (command, kept) in [
        ("--help", "Repair:"),
        ("commands", "advance-seq"),
        ("cancel --help", "--running"),
        ("status", QUEUE),
        ("check", "FAIL"),
        ("why", QUEUE),
        (&format!("why {failed}"), &failed),
        (&format!("show {failed}"), "at-the-very-end"),
        ("list", &failed),
        ("failed list", "at-the-very-end"),
        ("jobs", TYPE),
        ("workers", QUEUE),
        ("relays", QUEUE),
        ("schedules", "America/Argentina/Buenos_Aires"),
        (&format!("schedules runs {QUEUE}"), "(manual)"),
        ("endpoints", "at-the-very-end"),
        ("actions", TYPE),
        ("config show", QUEUE),
        ("migrate status", "current"),
    ] {
        let text = print(command);
        assert!(text.contains(kept), "{command}:\n{text}");
    }
    let groups = print("failed groups");
    let retry = groups.lines().find_map(|line| line.strip_prefix("  Retry command: ")).expect(&groups);
    assert!(sandbox.paste(retry).success().starts_with("Queued "), "{retry}");
}
