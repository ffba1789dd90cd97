//! Tests the everyday commands, such as `migrate`, `enqueue`, `failed`, `pause`, `check` and `sweep`.

use std::process::Stdio;

use serde_json::json;

use crate::sandbox::Sandbox;

/// Creates a dead letter from an event with invalid headers.
fn with_a_failed_event() -> Sandbox {
    let sandbox = Sandbox::migrated();
    sandbox.sql(
        "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload, headers) \
         VALUES ('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90', 'Order', '1', '{}', 'no headers')",
    );
    sandbox.run(&["run", "--once"]).success();
    sandbox
}

const FAILED_ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

#[test]
fn help_groups_the_commands_and_leaves_out_the_rare_ones() {
    let sandbox = Sandbox::new();
    let help = sandbox.run(&["--help"]).success();
    let places = ["Set up:", "  init ", "Run:", "  work ", "Inspect:", "  why ", "Repair:", "  retry "]
        .map(|start| help.find(&format!("\n{start}")).expect(start));
    assert!(places.is_sorted() && help.lines().next().unwrap().contains("jobs"), "{help}");
    let all = sandbox.run(&["commands"]).success();
    let elsewhere = [
        all,
        sandbox.run(&["man"]).success().replace('\\', ""),
        sandbox.run(&["completions", "bash"]).success(),
    ];
    for rare in ["sweep", "forget", "advance-seq"] {
        assert!(!help.contains(rare) && elsewhere.iter().all(|text| text.contains(rare)), "{rare}");
    }
    assert!(sandbox.run(&["enqueue", "--help"]).success().contains("Examples:"));
    assert!(sandbox.run(&["--version"]).success().starts_with(concat!(
        "outbox ",
        env!("CARGO_PKG_VERSION"),
        " ("
    )));
}

#[test]
fn help_separates_filters_from_global_options() {
    let help = Sandbox::new().run(&["cancel", "--help"]).success();
    let (_, rest) = help.split_once("\nFilters:\n").expect(&help);
    let (filters, global) = rest.split_once("\nGlobal options:\n").expect(&help);
    assert!(filters.contains("--queue") && !filters.contains("--config"), "{help}");
    assert!(global.contains("--config"), "{help}");
}

#[test]
fn migrations_are_applied_once_and_shown() {
    let sandbox = Sandbox::new();
    assert!(sandbox.run(&["migrate", "up"]).success().starts_with("applied 1"));
    assert_eq!(sandbox.run(&["migrate", "up"]).success(), "nothing to do\n");
    assert_eq!(sandbox.json(&["migrate", "status"])["state"], "current");
    assert!(sandbox.run(&["migrate", "status"]).success().contains("current"));
    let sql = sandbox.run(&["migrate", "sql"]).success();
    assert!(sql.contains("outbox_tasks") && sql.contains("CREATE TABLE"), "{sql}");
}

#[test]
fn migrate_up_prints_one_line_on_a_terminal_and_every_version_to_a_pipe() {
    let sandbox = Sandbox::new();
    let up = || sandbox.run_on_terminal(80, &["migrate", "up"]).success();
    let summary = up();
    let latest = sandbox.json(&["migrate", "status"])["applied"].as_i64().unwrap();
    assert_eq!(summary, format!("applied {latest} migrations (1 to {latest})\n"));
    assert_eq!(up(), "nothing to do\n");
    sandbox.sql("DROP TABLE outbox_sources");
    sandbox.sql("DELETE FROM _outbox_migrations WHERE name = 'sources'");
    assert_eq!(up(), "applied migration 19\n");

    let piped = crate::terminal::run(&mut Sandbox::new().command(&["migrate", "up"]), None, Some(80));
    assert_eq!(piped.success(), String::from_iter((1..=latest).map(|n| format!("applied {n}\n"))));
}

/// The migrations share a transaction, so a failure leaves no applied migration that the output could omit.
#[test]
fn a_failing_migration_is_reported_on_a_terminal_and_undoes_the_earlier_ones() {
    let sandbox = Sandbox::new();
    let database = rusqlite::Connection::open(sandbox.path("outbox.db")).unwrap();
    database.execute_batch("CREATE TABLE outbox_limits (note TEXT)").unwrap();
    drop(database);
    let outcome = sandbox.run_on_terminal(200, &["migrate", "up"]);
    assert_eq!((outcome.code, outcome.stdout.as_str()), (1, ""));
    assert!(outcome.stderr.contains("outbox_limits already exists"), "{}", outcome.stderr);
    assert_eq!(sandbox.json(&["migrate", "status"])["state"], "missing");
}

#[test]
fn migrations_for_postgres_are_printed_without_a_server() {
    let sandbox = Sandbox::new();
    let url = "store.url=postgres://nobody@127.0.0.1:1/none";
    let sql = sandbox.run(&["migrate", "sql", "--set", url, "--set", "store.postgres.schema=app"]).success();
    assert!(sql.contains("\"app\".outbox_tasks") || sql.contains("app.outbox_tasks"), "{sql}");
}

#[test]
fn the_script_and_standard_error_name_the_dialect() {
    for (flags, dialect) in [(&[][..], "sqlite"), (&["--set", "store.url=postgres:///app"], "postgres")] {
        let outcome = Sandbox::new().run(&[&["migrate", "sql"], flags].concat());
        assert!(outcome.stderr.starts_with(&format!("SQL dialect: {dialect}.")), "{}", outcome.stderr);
        assert!(outcome.success().starts_with(&format!("-- SQL dialect: {dialect}\n")));
    }
}

#[test]
fn migrations_are_printed_for_a_tool_with_its_own_transaction() {
    let sandbox = Sandbox::new();
    let ends = |sql: String| sql.lines().filter(|line| line.eq_ignore_ascii_case("commit;")).count();
    for url in ["store.url=postgres://nobody@127.0.0.1:1/none", "store.url=sqlite://none.db"] {
        let print = ["migrate", "sql", "--set", url];
        assert_eq!(ends(sandbox.run(&print).success()), 1);
        let bare = sandbox.run(&[&print[..], &["--no-transaction"]].concat()).success();
        assert!(bare.contains("outbox_tasks"), "{bare}");
        assert_eq!(ends(bare), 0);
    }
}

#[test]
fn enqueued_events_are_delivered_unchanged() {
    let sandbox = Sandbox::migrated();
    sandbox.write("event.json", "{ \"total\":  42 }");
    let key = ["enqueue", "--aggregate-type", "Order", "--aggregate-id"];
    let id = sandbox
        .run(&[&key[..], &["101", "--payload", "@event.json", "--header", "tenant=acme=1"]].concat())
        .success();
    sandbox.run_with_input(&[&key[..], &["102", "--payload", "-"]].concat(), b"[1]").success();
    sandbox
        .run(&[&key[..], &["103", "--destination", "elsewhere", "--event-type", "OrderGone"]].concat())
        .success();
    sandbox.run(&[&key[..], &["104", "--payload", "raw", "--content-type", "text/csv"]].concat()).success();
    sandbox.run(&[&key[..], &["105", "--delay", "1h"]].concat()).success();
    sandbox.run(&["run", "--once"]).success();

    let delivered = sandbox.delivered();
    assert_eq!(delivered.len(), 4, "the delayed event must not be delivered: {delivered:?}");
    assert_eq!(delivered[0]["id"], id.trim());
    assert_eq!(delivered[0]["payload"], json!({ "total": 42 }));
    assert_eq!(delivered[0]["headers"]["tenant"], "acme=1");
    assert_eq!(delivered[1]["payload"], json!([1]));
    assert_eq!(delivered[2]["destination"], "elsewhere");
    assert_eq!(delivered[2]["payload"], json!(null));
    assert_eq!(delivered[3]["payload_base64"], "cmF3");
    assert_eq!(sandbox.json(&["status"])[0]["pending"], 1);
}

#[test]
fn an_idempotency_key_inserts_once() {
    let sandbox = Sandbox::migrated();
    let event = [
        "enqueue",
        "--aggregate-type",
        "Invoice",
        "--aggregate-id",
        "123",
        "--idempotency-key",
        "invoice:123:send-email",
    ];
    let first = sandbox.run(&event);
    let second = sandbox.run(&event);
    assert!(second.stderr.contains("already enqueued"), "{second:?}");
    assert_eq!(first.success(), second.success());
    assert_eq!(sandbox.json(&["status"])[0]["pending"], 1);
}

#[test]
fn failed_events_are_listed_retried_and_discarded() {
    let sandbox = with_a_failed_event();
    let listed = sandbox.json(&["failed", "list"]);
    assert_eq!(listed[0]["id"], FAILED_ID);
    assert!(listed[0]["last_error"].as_str().unwrap().contains("headers"), "{listed}");
    let table = sandbox.run(&["failed", "list", "--queue", "default"]).success();
    assert!(table.contains(FAILED_ID) && table.contains("Order/1"), "{table}");
    assert_eq!(sandbox.json(&["failed", "list", "--queue", "other"]), json!([]));

    assert_eq!(sandbox.run(&["failed", "retry", "--id", FAILED_ID]).success(), "Queued 1 event for retry\n");
    assert_eq!(sandbox.json(&["failed", "list"]), json!([]));
    sandbox.run(&["failed", "retry", "--id", FAILED_ID]).assert_error(1, &["1 of 1", "must be failed"]);

    sandbox.sql("UPDATE outbox_tasks SET headers = NULL");
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered().len(), 1);
}

#[test]
fn a_filtered_list_has_the_newest_of_very_many_failed_events() {
    let sandbox = Sandbox::migrated();
    sandbox.sql(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 25000) \
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) SELECT 'Order', n, 'Paid' FROM numbers; \
         UPDATE outbox_tasks SET status = 'FAILED', failed_at = seq, settled_at = seq",
    );
    let listed = sandbox.json(&["failed", "list", "--type", "Paid", "--limit", "50"]);
    let seqs = listed.as_array().unwrap().iter().map(|event| event["seq"].as_i64().unwrap());
    assert_eq!(Vec::from_iter(seqs), Vec::from_iter((24_951..=25_000).rev()));
}

#[test]
fn a_discarded_event_is_gone_from_the_list() {
    let sandbox = with_a_failed_event();
    assert_eq!(sandbox.run(&["failed", "discard", "--queue", "default"]).success(), "Discarded 1 event\n");
    assert_eq!(sandbox.json(&["failed", "list"]), json!([]));
    assert_eq!(sandbox.run(&["failed", "discard", "--all"]).success(), "Discarded 0 events\n");
    sandbox.run(&["check"]).success();
}

#[test]
fn a_paused_queue_delivers_nothing_until_it_is_resumed() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    assert_eq!(sandbox.run(&["pause", "default"]).success(), "default paused\n");
    sandbox.run(&["run", "--once"]).success();
    assert!(sandbox.delivered().is_empty());
    assert_eq!(sandbox.json(&["status"])[0]["paused"], true);
    sandbox.run(&["resume", "default"]).success();
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered().len(), 1);
    sandbox.run(&["pause", "defualt"]).assert_error(1, &["no queue \"defualt\"", "default"]);
}

#[test]
fn check_passes_on_a_healthy_outbox() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    let table = sandbox.run(&["check"]).success();
    assert!(table.contains("sink out") && !table.contains("FAIL"), "{table}");
}

#[test]
fn check_reports_dead_letters_and_paused_or_unserved_queues() {
    let sandbox = with_a_failed_event();
    sandbox
        .run(&["enqueue", "--queue", "orphaned", "--aggregate-type", "Order", "--aggregate-id", "1"])
        .success();
    sandbox.run(&["pause", "default"]).success();
    let outcome = sandbox.run(&["check"]);
    assert_eq!(outcome.code, 1, "{outcome:?}");
    for words in ["1 failed event", "No relay serves", "[queues.orphaned]", "outbox resume default"] {
        assert!(outcome.stdout.contains(words), "{words:?} is missing in:\n{}", outcome.stdout);
    }
    assert!(outcome.stderr.is_empty(), "{outcome:?}");
    let findings = sandbox.json(&["check"]);
    assert!(findings.as_array().unwrap().iter().any(|finding| finding["ok"] == false), "{findings}");
}

#[test]
fn check_reports_unavailable_destinations_but_not_ordinary_retries() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    sandbox.sql(
        "UPDATE outbox_tasks SET available_at = 9000000000000, last_error = 'no topic'; \
         INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason) \
         VALUES ('default', 'Order', '1', 1, 1, 'no topic')",
    );
    sandbox.run(&["check"]).success();
    sandbox.sql("UPDATE outbox_tasks SET retry_count = 1, held_since = 1");
    let outcome = sandbox.run(&["check"]);
    assert_eq!(outcome.code, 1, "{outcome:?}");
    assert!(outcome.stdout.contains("1 event is snoozed. Last error: no topic"), "{outcome:?}");
}

#[test]
fn check_reports_database_and_sink_errors() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "outbox.toml",
        "queues.default.sink = \"out\"\n[sinks.out]\ntype = \"file\"\npath = \"/no/such/directory/events\"\n",
    );
    let outcome = sandbox.run(&["check"]);
    assert_eq!(outcome.code, 1, "{outcome:?}");
    assert!(outcome.stdout.contains("outbox migrate up"), "{outcome:?}");
    assert!(outcome.stdout.contains("/no/such/directory"), "{outcome:?}");
}

#[test]
fn sweep_reports_its_results() {
    let sandbox = Sandbox::migrated();
    let id = sandbox.enqueue("1");
    sandbox.sql(
        "INSERT INTO outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to) \
         VALUES (7, 'default', 'gone', 0, 1, 1, 1, 1); \
         UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = 7",
    );
    let check = sandbox.run(&["check"]);
    assert_eq!(check.code, 1, "{check:?}");
    assert!(check.stdout.contains("1 claim expired without being recovered."), "{check:?}");
    let swept = sandbox.json(&["sweep"]);
    assert_eq!((&swept["expired_claims"], &swept["recovered"]), (&json!(1), &json!(1)), "{swept}");
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered()[0]["id"], id);
    assert!(sandbox.run(&["sweep"]).success().contains("expired claims"));
}

#[test]
fn the_configuration_is_shown_without_secrets() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "[store.postgres]\nschema = \"app\"\n[relay]\nname = \"blue\"\n");
    let environment = [("OUTBOX_STORE__URL", "postgres://u:hunter2@h/db?password=hunter2")];
    for format in ["table", "json"] {
        let shown = sandbox.run_with(&["config", "show", "--format", format], &environment).success();
        for words in
            ["store.postgres.schema", "app", "outbox.toml", "OUTBOX_STORE__URL", "u:***@h", "default"]
        {
            assert!(shown.contains(words), "{words:?} is missing in:\n{shown}");
        }
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn a_broken_pipe_is_not_an_error() {
    let sandbox = Sandbox::new();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = sandbox.command(&["config", "show"]).stdout(writer).stderr(Stdio::piped()).output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert!(output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
}
