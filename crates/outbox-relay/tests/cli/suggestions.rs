//! Suggested commands do what they say when pasted, and event data cannot control the terminal.

use crate::bench::Bench;

/// Groups of 1, 2, 3 and 1,200 dead letters that a substring search cannot tell apart.
pub(crate) const OVERLAPPING_ERRORS: &str = "
    WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 1206)
    INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, status, failed_at, settled_at, last_error)
    SELECT 'Order', n, '-x', 'FAILED', 1000, 1000,
        CASE WHEN n = 1 THEN NULL WHEN n <= 3 THEN 'timed out' WHEN n <= 6 THEN 'Timed Out' ELSE 'timed out after ' || (n + 1000) END
    FROM n";

const HOSTILE: &str = "-x\x1b[2J\u{9b}\u{202e}\r\n  $ echo forged\n";

/// Inserts with plain SQL, because `outbox enqueue` rejects line breaks.
fn enqueue(bench: &Bench, queue: &str, text: &str) -> String {
    let insert = "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload)
                  VALUES (?1, ?2, ?2, ?2, ?2) RETURNING id";
    let database = rusqlite::Connection::open(bench.path("outbox.db")).unwrap();
    database.query_row(insert, [queue, text], |row| row.get(0)).unwrap()
}

fn first_command(bench: &Bench, arguments: &[&str]) -> String {
    let output = bench.run(arguments).good();
    output.lines().find_map(|line| line.strip_prefix("  $ ")).expect(&output).to_owned()
}

#[test]
fn a_pasted_command_reaches_any_queue() {
    for queue in ["a$(echo b)", "-q", r"a\'b", "a  b%41", HOSTILE] {
        let bench = Bench::migrated();
        enqueue(&bench, queue, "1");
        bench.run(&["pause", "--", queue]).good();
        bench.paste(&first_command(&bench, &["why"])).good();
        let command = first_command(&bench, &["why"]).replace("QUEUE", "default");
        assert_eq!(bench.paste(&command).good(), "1 moved\n", "{command}");
    }
}

#[test]
fn a_pasted_command_reaches_the_same_database() {
    for context in [["--config", "it's prod.toml"], ["--set", "store.url=sqlite://prod.db"]] {
        let bench = Bench::migrated();
        bench.write("it's prod.toml", "store.url = 'sqlite://prod.db'");
        let with = |arguments: &[&'static str]| [arguments, &context].concat();
        let error = bench.run(&with(&["status"])).error(1);
        bench.paste(error.split('`').nth(1).unwrap()).good();
        bench.run(&with(&["pause", "default"])).good();
        bench.paste(&first_command(&bench, &with(&["why"]))).good();
        assert_eq!(bench.json(&with(&["status"]))[0]["paused"], false);
    }
}

#[test]
fn repeated_settings_have_their_secrets_masked() {
    let bench = Bench::migrated();
    bench.run(&["pause", "default"]).good();
    let sets = [
        "--set=store.url=postgres://user:hunter2@127.0.0.1/overridden",
        "--set=store.url=sqlite://outbox.db",
        "--set=sinks.web.type=http",
        "--set=sinks.web.url=http://127.0.0.1/hunter2",
        "--set=sinks.web.headers.x-key=hunter2",
    ];
    let command = first_command(&bench, &[&["why"], &sets[..]].concat());
    assert!(!command.contains("hunter2") && command.contains("user:***@"), "{command}");
    bench.paste(&command).good();
    bench.run(&["run", "--once", "--set=sinks.out.path=***"]).says(78, &["sinks.out.path", "masked"]);
}

#[test]
fn the_command_of_a_group_selects_only_that_group() {
    let bench = Bench::migrated();
    bench.sql(OVERLAPPING_ERRORS);
    assert_eq!(bench.json(&["failed", "retry", "--error", "timed out", "--dry-run"])["events"], 1205);
    let counts = |arguments: &[&str]| -> Vec<String> {
        let table = bench.run(arguments).good();
        let commands = table.lines().skip(1).map(|row| &row[row.find("outbox failed retry").unwrap()..]);
        commands
            .map(|command| {
                bench.paste(&format!("{command} --dry-run")).good().replace(" would be put back\n", "")
            })
            .collect()
    };
    assert_eq!(counts(&["failed", "groups"]), ["1200", "3", "2", "1"]);
    assert_eq!(counts(&["failed", "groups", "--error", "after 110"]), ["10"]);
    let groups = bench.json(&["failed", "groups"]);
    let group = groups[1]["group"].as_str().unwrap();
    assert_eq!(bench.json(&["list", "--group", group]).as_array().unwrap().len(), 3);
    for action in ["discard", "restore", "retry"] {
        assert_eq!(bench.json(&["failed", action, "--group", group])["events"], 3, "{action}");
    }
}

#[test]
fn following_the_advice_for_a_misspelt_queue_keeps_the_order() {
    let bench = Bench::migrated();
    let first = enqueue(&bench, "defualt", "1");
    let advice = bench.json(&["why"])[0].take();
    let steps: Vec<&str> = advice["text"].as_str().unwrap().split('`').collect();
    bench.paste(steps[1]).good();
    let second = enqueue(&bench, "default", "1");
    bench.run(&["run", "--once"]).good();
    assert!(bench.run(&["why"]).good().contains("move them before you resume"));
    bench.paste(advice["command"].as_str().unwrap()).good();
    bench.paste(steps[3]).good();
    bench.run(&["run", "--once"]).good();
    assert_eq!(
        bench.delivered().iter().map(|event| event["id"].clone()).collect::<Vec<_>>(),
        [first, second]
    );
}

#[test]
fn output_and_logs_escape_control_characters() {
    let bench = Bench::migrated();
    let id = enqueue(&bench, "default", HOSTILE);
    enqueue(&bench, HOSTILE, HOSTILE);
    // The error for a reserved header quotes its name.
    bench.sql("UPDATE outbox_tasks SET headers = json_object('outbox-' || event_type, '')");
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
        let answer = bench.run(&arguments);
        let text = answer.stdout + &answer.stderr;
        assert!(answer.code <= 1, "{command}: {text:?}");
        assert!(
            !text.contains(['\x1b', '\u{9b}', '\u{202e}', '\r']) && !text.contains("\n  $ echo"),
            "{command}: {text:?}"
        );
    }
    assert_eq!(bench.json(&["list"])[0]["event_type"], HOSTILE);
}
