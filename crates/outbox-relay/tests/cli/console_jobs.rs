//! Tests the web console's states, attempts, payload search and words for job queues.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::console::{Console, between};
use crate::console_actions::{confirm, heading, listed_ids};
use crate::sandbox::Sandbox;

/// Serves the job queue `mail`, with 1 ready, 2 delayed, 3 retrying and 4 snoozed jobs. Their type is their state.
fn with_jobs(arguments: &[&str]) -> Console {
    let sandbox = Sandbox::new();
    sandbox.run(&["migrate", "up"]).success();
    sandbox.run(&["work", "mail", "--once", "--", "true"]).success();
    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload, available_at, retry_count, \
           held_since, last_error) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 4), \
           kinds (name, total, due, retries, held, error) AS (VALUES ('ready', 1, NULL, 0, NULL, NULL), \
             ('delayed', 2, 1e13, 0, NULL, NULL), ('retrying', 3, 1e13, 1, NULL, 'no route' || char(10) || 'at line 7'), \
             ('snoozed', 4, 1e13, 1, 1, 'snoozed by the worker')) \
         SELECT 'mail', 'outbox-job', 'generated-' || name || n, name, '{\"to\": \"ann@example.com\"}', due, retries, held, \
           error FROM kinds, numbers WHERE n <= total",
    );
    Console::start(sandbox, &[&["--actions"], arguments].concat())
}

fn search_payloads(console: &Console, text: &str) -> String {
    console.get(&format!("/events?payload={}", utf8_percent_encode(text, NON_ALPHANUMERIC)))
}

/// Returns the text that a reader sees in the page's main part, without tags and commands.
fn visible_text(page: &str) -> String {
    let main = &page[page.find("<main").unwrap()..page.find("</main>").unwrap()];
    let parts = main.split('<').filter(|part| !part.starts_with("code>"));
    parts.filter_map(|part| Some(part.split_once('>')?.1)).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_count_links_to_exactly_its_jobs() {
    let console = with_jobs(&[]);
    let jobs = console.get("/jobs");
    for (state, label, count) in [
        ("ready", "Ready", 1),
        ("delayed", "Delayed", 2),
        ("retrying", "Retrying", 3),
        ("snoozed", "Snoozed", 4),
    ] {
        let link = between(&jobs, &format!("data-l=\"{label}\"><a href=\""), "</a>").remove(0);
        let (href, shown) = link.split_once("\">").unwrap();
        assert_eq!(shown, count.to_string());
        let page = console.get(href);
        assert_eq!(listed_ids(&page).len(), count, "{state}");
        assert_eq!(page.matches(&format!("</svg>{state}</span>")).count(), count, "{page}");
        assert!(page.contains(&format!("aria-current=\"true\">{label} <b>{count}</b>")), "{page}");
        assert_eq!(console.sandbox.json(&["list", "--status", state]).as_array().unwrap().len(), count);
    }
    let overlapping = ["list", "--status", "waiting", "--status", "retrying"];
    assert_eq!(console.sandbox.json(&overlapping).as_array().unwrap().len(), 10);
}

#[test]
fn a_bulk_action_changes_only_the_jobs_in_the_listed_state() {
    let console = with_jobs(&[]);
    let list = console.get("/events?queue=mail&status=retrying");
    let link =
        between(&list, "href=\"", "\"").into_iter().find(|link| link.ends_with("what=cancel")).unwrap();
    let question = console.get(&link);
    assert_eq!(heading(&question), "Cancel 3 jobs?");
    let command = &between(&question, "<code>", "</code>")[0];
    assert_eq!(console.sandbox.json(&["cancel", "--status", "snoozed", "--dry-run"])["events"], 4);
    assert!(console.sandbox.paste(&format!("{command} --dry-run")).success().starts_with("Would cancel 3 "));
    assert_eq!(heading(&confirm(&console, &question, "")), "Cancelled 3 jobs.");
    let cancelled = console.sandbox.json(&["list", "--status", "cancelled"]);
    assert!(cancelled.as_array().unwrap().iter().all(|job| job["event_type"] == "retrying"), "{cancelled}");
    // A move would also take the failed jobs.
    assert!(!console.get("/events?queue=mail&status=waiting").contains("what=move"));
    assert!(!search_payloads(&console, "ann").contains("/ask?"));
}

#[test]
fn a_job_that_enters_the_state_after_the_question_is_not_changed() {
    let console = with_jobs(&[]);
    let question = console.get("/ask?what=cancel&queue=mail&status=retrying");
    console.sandbox.sql(
        "UPDATE outbox_tasks SET retry_count = 0 WHERE aggregate_id = 'generated-retrying1'; \
         UPDATE outbox_tasks SET retry_count = 1 WHERE aggregate_id = 'generated-delayed1'",
    );
    confirm(&console, &question, "");
    let cancelled = console.sandbox.json(&["list", "--status", "cancelled"]);
    let types: Vec<_> = cancelled.as_array().unwrap().iter().map(|job| &job["event_type"]).collect();
    assert_eq!(types, ["retrying"; 2]);
}

#[test]
fn pages_about_jobs_use_their_words_and_hide_generated_keys() {
    let console = with_jobs(&[]);
    console.sandbox.sql(
        "UPDATE outbox_tasks SET status = 'FAILED' WHERE aggregate_id = 'generated-retrying1'; \
         UPDATE outbox_tasks SET status = 'PUBLISHED' WHERE event_type = 'ready'",
    );
    let list = console.get("/events");
    assert!(list.contains(": no route<"), "{list}");
    let completed = listed_ids(&console.get("/events?status=completed")).concat();
    let pages = [
        "/events",
        "/failures",
        "/jobs",
        "/queue?name=mail",
        "/ask?what=replay&queue=mail",
        &format!("/event/{completed}"),
    ];
    for page in pages.map(|page| console.get(page)) {
        let text = visible_text(&page).to_lowercase();
        for word in ["event", "deliver", "generated-", "with key", "at line 7"] {
            assert!(!text.contains(word), "{word:?} is in: {text}");
        }
    }
}

#[test]
fn a_job_shows_the_output_of_each_attempt_and_the_reason_for_its_snooze() {
    let console = with_jobs(&[]);
    console.sandbox.sql(
        "INSERT INTO outbox_tries (seq, at, error) SELECT seq, created_at + n, error FROM outbox_tasks, \
           (SELECT 1 AS n, 'first' || char(10) || '  trace one' AS error \
            UNION ALL SELECT 2, 'second' || char(10) || '<b>two' || char(10) || 'three') \
         WHERE event_type = 'snoozed';
         INSERT INTO outbox_snoozes SELECT seq, 1, 0, 0, 'rate limited' FROM outbox_tasks",
    );
    let id = listed_ids(&console.get("/events?status=snoozed")).remove(0);
    let page = console.get(&format!("/event/{id}"));
    assert_eq!(between(&page, "<pre class=\"output\">", "</pre>"), ["  trace one", "<b>two\nthree"]);
    for text in ["Earlier attempt failed: first<", "Attempt 1 failed: second<", "Z: rate limited<"] {
        assert!(page.contains(text), "{text} is missing in: {page}");
    }
}

#[test]
fn payload_search_is_literal_and_reports_skipped_payloads() {
    let console = with_jobs(&[]);
    console.sandbox.sql(
        r#"INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload) VALUES
           ('mail', 'User', '1', 'signs', '100%_off, it''s'), ('mail', 'User', '1', 'escaped', '{"a": "Zo\u00eb \"Z\""}'),
           ('mail', 'User', '1', 'raw', 'ÉTÉ'), ('mail', 'User', '1', 'binary', x'ff00626f6f6d'),
           ('mail', 'User', '1', 'large', hex(zeroblob(50000)) || 'tail'),
           ('mail', 'User', '1', 'huge', hex(zeroblob(2200000)) || 'tail'), ('mail', 'User', '1', 'none', NULL)"#,
    );
    for (text, expected) in [
        ("%", "signs"),
        ("_", "signs"),
        ("it's", "signs"),
        ("zoë \"z\"", "escaped"),
        ("été", "raw"),
        ("\0boom", "binary"),
        ("tail", "large"),
    ] {
        let page = search_payloads(&console, text);
        assert_eq!(heading(&page), "1 match in the payloads of 17 jobs.", "{text:?}");
        assert!(
            page.contains(&format!(">{expected}</a>")) && page.contains("Skipped 1 payload larger"),
            "{page}"
        );
    }
    let list = console.get("/events");
    for preview in ["ann@example.com", "(binary, 6 bytes)", "(97 KiB)"] {
        assert!(list.contains(preview), "{preview} is missing in: {list}");
    }
}

#[test]
fn payload_search_stops_at_its_limits_and_can_be_continued() {
    let console = with_jobs(&[]);
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 10000) \
         SELECT 'mail', 'outbox-job', n, iif(n > 9750, 'new', NULL) FROM numbers",
    );
    for (text, first, second) in [
        (
            "ann@",
            "No matches in the payloads of the latest 10,000 jobs.",
            "10 matches in the payloads of 10 older jobs.",
        ),
        (
            "new",
            "200 matches in the payloads of the latest 200 jobs.",
            "50 matches in the payloads of 9,810 older jobs.",
        ),
    ] {
        let page = search_payloads(&console, text);
        assert_eq!(heading(&page), first);
        assert_eq!(heading(&console.get(&between(&page, "rel=\"next\" href=\"", "\"")[0])), second);
    }
    assert!(console.get("/jobs").contains(">5,000+</a>"));
}

#[test]
fn hidden_payloads_are_neither_previewed_nor_searched() {
    let console = with_jobs(&["--set", "console.payloads=false"]);
    let list = console.get("/events");
    assert!(!list.contains("ann@") && !list.contains("Payload"), "{list}");
    let (status, page) = console.request("GET /events?payload=ann", &[], "");
    assert!(status == 403 && page.contains("console.payloads = false"), "{page}");
}
