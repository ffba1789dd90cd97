//! Tests that suggested commands work when pasted, and that event data cannot control the terminal.

use crate::sandbox::Sandbox;

/// Inserts groups of 1, 2, 3 and 1,200 dead letters. Their error texts overlap, so `--error` alone cannot
/// tell the groups apart.
pub(crate) const OVERLAPPING_ERRORS: &str = "
    WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 1206)
    INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, status, failed_at, settled_at, last_error)
    SELECT 'Order', n, '-x', 'FAILED', 1000, 1000,
        CASE WHEN n = 1 THEN NULL WHEN n <= 3 THEN 'timed out' WHEN n <= 6 THEN 'Timed Out' ELSE 'timed out after ' || (n + 1000) END
    FROM n";

const HOSTILE: &str = "-x\x1b[2J\u{9b}\u{202e}\r\n  $ echo forged\n";

/// Inserts an event with plain SQL, because `outbox enqueue` rejects line breaks.
fn enqueue(sandbox: &Sandbox, queue: &str, text: &str) -> String {
    let insert = "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload)
                  VALUES (?1, ?2, ?2, ?2, ?2) RETURNING id";
    let database = rusqlite::Connection::open(sandbox.path("outbox.db")).unwrap();
    database.query_row(insert, [queue, text], |row| row.get(0)).unwrap()
}

fn first_command(sandbox: &Sandbox, arguments: &[&str]) -> String {
    let output = sandbox.run(arguments).success();
    output.lines().find_map(|line| line.strip_prefix("  $ ")).expect(&output).to_owned()
}

#[test]
fn a_pasted_command_reaches_any_queue() {
    for queue in ["a$(echo b)", "-q", r"a\'b", "a  b%41", HOSTILE] {
        let sandbox = Sandbox::migrated();
        enqueue(&sandbox, queue, "1");
        sandbox.run(&["pause", "--", queue]).success();
        sandbox.paste(&first_command(&sandbox, &["why"])).success();
        let command = first_command(&sandbox, &["why"]).replace("QUEUE", "default");
        assert_eq!(sandbox.paste(&command).success(), "Moved 1 event\n", "{command}");
    }
}

#[test]
fn a_pasted_command_reaches_the_same_database() {
    for context in [["--config", "it's prod.toml"], ["--set", "store.url=sqlite://prod.db"]] {
        let sandbox = Sandbox::migrated();
        sandbox.write("it's prod.toml", "store.url = 'sqlite://prod.db'");
        let with = |arguments: &[&'static str]| [arguments, &context].concat();
        let error = sandbox.run(&with(&["status"])).error(1);
        sandbox.paste(error.split('`').nth(1).unwrap()).success();
        sandbox.run(&with(&["pause", "default"])).success();
        sandbox.paste(&first_command(&sandbox, &with(&["why"]))).success();
        assert_eq!(sandbox.json(&with(&["status"]))[0]["paused"], false);
    }
}

#[test]
fn suggested_commands_redact_secrets() {
    let sandbox = Sandbox::migrated();
    sandbox.run(&["pause", "default"]).success();
    let sets = [
        "--set=store.url=postgres://user:hunter2@127.0.0.1/overridden",
        "--set=store.url=sqlite://outbox.db",
        "--set=sinks.web.type=http",
        "--set=sinks.web.url=http://127.0.0.1/hunter2",
        "--set=sinks.web.headers.x-key=hunter2",
    ];
    let command = first_command(&sandbox, &[&["why"], &sets[..]].concat());
    assert!(!command.contains("hunter2") && command.contains("user:***@"), "{command}");
    sandbox.paste(&command).success();
    sandbox
        .run(&["run", "--once", "--set=sinks.out.path=***"])
        .assert_error(78, &["sinks.out.path", "placeholder"]);
}

#[test]
fn the_command_of_a_group_selects_only_that_group() {
    let sandbox = Sandbox::migrated();
    sandbox.sql(OVERLAPPING_ERRORS);
    assert_eq!(sandbox.json(&["failed", "retry", "--error", "timed out", "--dry-run"])["events"], 1205);
    let counts = |arguments: &[&str]| -> Vec<String> {
        let table = sandbox.run(arguments).success();
        let commands = table.lines().skip(1).map(|row| &row[row.find("outbox failed retry").unwrap()..]);
        commands
            .map(|command| {
                sandbox
                    .paste(&format!("{command} --dry-run"))
                    .success()
                    .trim_end()
                    .replace("Would retry ", "")
            })
            .collect()
    };
    assert_eq!(counts(&["failed", "groups"]), ["1,200 events", "3 events", "2 events", "1 event"]);
    assert_eq!(counts(&["failed", "groups", "--error", "after 110"]), ["10 events"]);
    let groups = sandbox.json(&["failed", "groups"]);
    let group = groups[1]["group"].as_str().unwrap();
    assert_eq!(sandbox.json(&["list", "--group", group]).as_array().unwrap().len(), 3);
    for action in ["discard", "restore", "retry"] {
        assert_eq!(sandbox.json(&["failed", action, "--group", group])["events"], 3, "{action}");
    }
}

#[test]
fn following_the_advice_for_a_misspelt_queue_keeps_the_order() {
    let sandbox = Sandbox::migrated();
    let first = enqueue(&sandbox, "defualt", "1");
    let advice = sandbox.json(&["why"])[0].take();
    let steps: Vec<&str> = advice["text"].as_str().unwrap().split('`').collect();
    sandbox.paste(steps[1]).success();
    let second = enqueue(&sandbox, "default", "1");
    sandbox.run(&["run", "--once"]).success();
    assert!(sandbox.run(&["why"]).success().contains("move them before you resume"));
    sandbox.paste(advice["command"].as_str().unwrap()).success();
    sandbox.paste(steps[3]).success();
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(
        sandbox.delivered().iter().map(|event| event["id"].clone()).collect::<Vec<_>>(),
        [first, second]
    );
}

#[test]
fn output_and_logs_escape_control_characters() {
    let sandbox = Sandbox::migrated();
    let id = enqueue(&sandbox, "default", HOSTILE);
    enqueue(&sandbox, HOSTILE, HOSTILE);
    // Put the control characters into an error message: `outbox-` headers are reserved, and the resulting
    // error quotes the header name.
    sandbox.sql("UPDATE outbox_tasks SET headers = json_object('outbox-' || event_type, '')");
    for command in [
        "run --once",
        "failed retry --all",
        "run --once --log json",
        "why",
        "why ID",
        "why unknown",
        "show ID --payload",
        "check",
        "status",
        "list",
        "list --format json",
        "failed list",
        "failed groups",
        "pause -- QUEUE",
        "forget -- QUEUE",
        "actions",
    ] {
        let command = command.replace("ID", &id);
        let arguments: Vec<&str> =
            command.split(' ').map(|word| if word == "QUEUE" { HOSTILE } else { word }).collect();
        let outcome = sandbox.run(&arguments);
        let text = outcome.stdout + &outcome.stderr;
        assert!(outcome.code <= 1, "{command}: {text:?}");
        assert!(
            !text.contains(['\x1b', '\u{9b}', '\u{202e}', '\r']) && !text.contains("\n  $ echo"),
            "{command}: {text:?}"
        );
    }
    assert_eq!(sandbox.json(&["list"])[0]["event_type"], HOSTILE);
}

#[test]
fn a_truncated_key_history_says_how_to_search_further() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue("1");
    assert_eq!(sandbox.json(&["show", &id])["key_is_complete"], true);
    sandbox.sql(
        "WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 5001)
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, settled_at)
         SELECT 'Order', n, 'PUBLISHED', n FROM n",
    );
    let note = sandbox.run(&["show", &id]).stderr;
    let listed = sandbox.paste(note.split('`').nth(1).expect(&note)).success();
    assert!(listed.contains("waiting") && listed.contains("delivered"), "{listed}");
}
