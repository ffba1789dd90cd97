//! Tests that the output of commands fits the terminal, or 120 columns in a pipe.

use std::process::Stdio;

use crate::sandbox::{Sandbox, outcome, wait_until};
use crate::terminal;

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

        let shown = sandbox.run_on_terminal(80, &command.split(' ').collect::<Vec<_>>());
        let text = format!("{}{}", shown.stdout, shown.messages().join("\n"));
        assert!(text.contains(kept), "{command}:\n{text}");
        for line in text.lines().filter(|line| line.chars().count() > 80).map(str::trim_start) {
            let is_command = line.starts_with(['$', '`']);
            assert!(is_command || !line.contains(' '), "{command}: {line}");
        }
    }
    // The retry warns about the disabled endpoint only if that has a dead letter.
    database
        .execute("UPDATE outbox_tasks SET aggregate_type = 'endpoint:acme' WHERE id = ?", [&failed])
        .unwrap();
    for command in [&["endpoints"][..], &["retry", "--endpoint", "acme", "--dry-run"]] {
        let notes = sandbox.run_on_terminal(40, command).stderr;
        assert!(
            notes.contains("UPDATE outbox_endpoints SET disabled_at = NULL WHERE id = 'acme';"),
            "{notes}"
        );
    }
    let groups = print("failed groups");
    let retry = groups.lines().find_map(|line| line.strip_prefix("  Retry command: ")).expect(&groups);
    assert!(sandbox.paste(retry).success().starts_with("Queued "), "{retry}");
}

fn widest(text: &str) -> usize {
    text.lines().map(|line| line.chars().count()).max().unwrap()
}

#[test]
fn a_table_fits_the_variable_or_else_the_terminal() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue(&"key ".repeat(40));
    for (columns, variable, expected) in [
        (80, "", "80"),
        (1, "", "40"),
        (0, "", "120"),
        (u16::MAX, "", "65535"),
        (80, "100", "100"),
        (80, "0", "80"),
        (80, "-1", "80"),
    ] {
        let shown =
            terminal::run(sandbox.command(&["list"]).env("COLUMNS", variable), Some(columns), None).success();
        let piped = sandbox.run_with(&["list"], &[("COLUMNS", expected)]).success();
        assert_eq!(shown, piped, "{columns} columns, COLUMNS={variable}");
        assert!(shown.contains(&id), "{shown}");
    }
}

#[test]
fn each_stream_has_its_own_width() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue(&"key ".repeat(40));
    let run = |arguments: &[&str], stdout, stderr| {
        terminal::run(sandbox.command(arguments).env_remove("COLUMNS"), stdout, stderr)
    };
    assert_eq!(run(&["list"], None, Some(50)).success(), run(&["list"], None, None).success());

    sandbox.sql("DELETE FROM outbox_tasks");
    let error = run(&["show", &id], Some(200), Some(50)).messages().join("\n");
    assert!(widest(&error) <= 50 && error.contains(&id), "{error}");
    run(&["show", &id], Some(50), None).assert_error(1, &[&id, "has been deleted"]);
}

#[test]
fn rows_with_wide_and_combining_characters_are_aligned() {
    let keys = [
        ("widest-ascii-key", 16),
        ("東京都", 6),
        ("ﾊﾟｸﾞ", 4),
        ("か\u{3099}", 2),
        ("\u{1112}\u{1161}\u{11ab}", 2),
        ("cafe\u{301}", 4),
        ("co\u{ad}op", 5),
        ("\u{644}\u{627}", 2),
        ("✅", 2),
        ("⬇\u{fe0f}", 2),
        ("💪🏼", 2),
        ("🇳🇱", 2),
        ("👩\u{200d}💻", 2),
    ];
    let sandbox = Sandbox::migrated();
    for (key, _) in keys {
        sandbox.enqueue(key);
    }
    let table = sandbox.run_on_terminal(200, &["list"]).success();
    for (key, width) in keys {
        assert!(table.contains(&format!("{key}{}  OrderCreated", " ".repeat(16 - width))), "{key}:\n{table}");
    }
}
