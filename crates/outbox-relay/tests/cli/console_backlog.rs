//! Tests the web console's Backlog page, and the chart of the backlog on a queue's page.

use crate::console::{Console, between};
use crate::console_actions::{confirm, heading, listed_ids};
use crate::sandbox::Sandbox;

const BACKLOG: &str = "/backlog?queue=mail";

/// Turns the jobs that have an error into retries. The trigger that tracks retries ignores inserts.
const RECORD_FAILURES: &str = "UPDATE outbox_tasks SET retry_count = 1 WHERE last_error IS NOT NULL";

/// Serves the job queue `mail`, with 21 waiting jobs:
///
/// | Jobs | Type | Key | State |
/// |---|---|---|---|
/// | 6 | `bulk_update` | `Tenant/acme` | due |
/// | 5 | `reminder` | none | delayed |
/// | 3 | `update_user` | none | retrying after one error |
/// | 1 | `update_user` | none | retrying after another error |
/// | 2 | `invoice` | the type `shop/Order` and the id `1` | due |
/// | 1 | `invoice` | the type `shop` and the id `Order/1` | due |
/// | 3 | none | none | due |
///
/// The queue `other` has four jobs with the same type and key as the first six.
fn with_flood(arguments: &[&str]) -> Console {
    let sandbox = Sandbox::migrated();
    for queue in ["mail", "other"] {
        sandbox.run(&["work", queue, "--once", "--", "true"]).success();
    }
    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id, available_at, last_error) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 6), \
           kinds (queue, total, name, key_type, key_id, due, error) AS (VALUES \
             ('mail', 6, 'bulk_update', 'Tenant', 'acme', NULL, NULL), \
             ('mail', 5, 'reminder', NULL, NULL, 1e13, NULL), \
             ('mail', 3, 'update_user', NULL, NULL, 1e13, 'no profile for user '), \
             ('mail', 1, 'update_user', NULL, NULL, 1e13, 'timed out after '), \
             ('mail', 2, 'invoice', 'shop/Order', '1', NULL, NULL), \
             ('mail', 1, 'invoice', 'shop', 'Order/1', NULL, NULL), \
             ('mail', 3, NULL, NULL, NULL, NULL, NULL), \
             ('other', 4, 'bulk_update', 'Tenant', 'acme', NULL, NULL)) \
         SELECT queue, name, coalesce(key_type, 'outbox-job'), coalesce(key_id, 'generated-' || hex(randomblob(8))), due, \
           error || n FROM kinds, numbers WHERE n <= total",
    );
    sandbox.sql(RECORD_FAILURES);
    Console::start(sandbox, arguments)
}

/// Returns the text of some HTML, with single spaces in place of tags.
pub(crate) fn text_of(html: &str) -> String {
    let text = between(&format!(">{html}<"), ">", "<").join(" ");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the HTML of the only table row whose text contains `text`.
#[track_caller]
pub(crate) fn row<'a>(page: &'a str, text: &str) -> &'a str {
    let rows = page.split("<tr").skip(1).map(|rest| rest.split_once('>').unwrap().1);
    let rows = rows.map(|rest| rest.split_once("</tr>").unwrap().0);
    let found: Vec<_> = rows.filter(|row| text_of(row).contains(text)).collect();
    assert_eq!(found.len(), 1, "rows with {text:?} in: {page}");
    found[0]
}

/// Opens the first link in `html` whose address contains `part`.
#[track_caller]
fn open(console: &Console, html: &str, part: &str) -> String {
    let link = between(html, "href=\"", "\"").into_iter().find(|link| link.contains(part));
    console.get(&link.unwrap_or_else(|| panic!("no link with {part:?} in: {html}")))
}

/// Returns one field of each job that `outbox list` finds.
fn listed(console: &Console, filter: &[&str], field: &str) -> Vec<String> {
    let jobs = console.sandbox.json(&[&["list"], filter].concat());
    jobs.as_array().unwrap().iter().map(|job| job[field].as_str().unwrap().to_owned()).collect()
}

#[test]
fn the_backlog_ranks_all_waiting_jobs_and_counts_only_its_queue() {
    let console = with_flood(&[]);
    let page = open(&console, &console.get("/queue?name=mail"), "/backlog");
    assert!(heading(&page).starts_with("21 jobs are waiting"), "{page}");
    for start in ["bulk_update 6 6", "invoice 3 3", "reminder 5 0", "Tenant/acme 6 6"] {
        row(&page, start);
    }
    assert!(page.find("reminder") < page.find("invoice"), "{page}");
    assert!(page.contains("data-no-refresh") && !page.contains("generated-"), "{page}");
}

#[test]
fn each_group_links_to_exactly_its_jobs() {
    let console = with_flood(&["--actions"]);
    // Neither a completed job nor a dead letter is part of the backlog.
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id, status, last_error) VALUES \
         ('mail', 'bulk_update', 'Tenant', 'acme', 'PUBLISHED', NULL), \
         ('mail', 'update_user', 'User', '9', 'FAILED', 'no profile for user 9')",
    );
    let page = console.get(BACKLOG);
    for (group, count) in [
        ("bulk_update", 6),
        ("reminder", 5),
        ("Tenant/acme", 6),
        ("Order/1 2 2", 2),
        ("no profile", 3),
        ("timed out", 1),
    ] {
        assert_eq!(listed_ids(&open(&console, row(&page, group), "/events?")).len(), count, "{group}");
    }
}

#[test]
fn links_keep_the_spaces_around_a_type_or_key() {
    let console = with_flood(&["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id) \
         VALUES ('mail', 'bulk_update ', 'Tenant', 'acme '), ('mail', 'bulk_update ', 'Tenant', 'acme ')",
    );
    let page = console.get(BACKLOG);
    for group in ["bulk_update 2 2", "Tenant/acme 2 2"] {
        let list = open(&console, row(&page, group), "/events?");
        assert_eq!(heading(&open(&console, &list, "what=cancel")), "Cancel 2 jobs?", "{group}");
        assert_eq!(listed_ids(&open(&console, &list, "/events?key=")).len(), 2, "{group}");
    }
    assert_eq!(listed_ids(&console.get("/events?queue=mail&type=bulk_update+")).len(), 6, "typed text");
}

#[test]
fn a_group_is_cancelled_only_after_a_confirmation() {
    for (group, count, field, value) in [
        ("bulk_update", 6, "event_type", "bulk_update"),
        ("Tenant/acme", 6, "aggregate_id", "acme"),
        ("Order/1 2 2", 2, "aggregate_type", "shop/Order"),
        ("no profile", 3, "event_type", "update_user"),
    ] {
        let console = with_flood(&["--actions"]);
        let question = open(&console, row(&console.get(BACKLOG), group), "what=cancel");
        assert_eq!(heading(&question), format!("Cancel {count} jobs?"), "{group}");
        let command = &between(&question, "<span class=\"cmd\"><code>", "</code>")[0];
        let preview = console.sandbox.paste(&format!("{command} --dry-run")).success();
        assert!(preview.starts_with(&format!("Would cancel {count} ")), "{command}: {preview}");
        assert_eq!(listed(&console, &["--status", "cancelled"], field), [""; 0], "{group}");
        assert_eq!(heading(&confirm(&console, &question, "")), format!("Cancelled {count} jobs."), "{group}");
        assert_eq!(listed(&console, &["--status", "cancelled"], field), vec![value; count], "{group}");
        assert!(!text_of(&console.get(BACKLOG)).contains(group), "{group}");
    }
}

#[test]
fn the_confirmation_leads_back_to_the_backlog() {
    let console = with_flood(&["--actions"]);
    let question = open(&console, row(&console.get(BACKLOG), "bulk_update"), "what=cancel");
    assert!(heading(&open(&console, &question, "/backlog")).starts_with("21 jobs are waiting"));
}

#[test]
fn a_group_is_moved_to_the_chosen_queue() {
    let console = with_flood(&["--actions"]);
    for (group, count) in [("reminder", 5), ("Order/1 2 2", 2), ("no profile", 3)] {
        let choice = open(&console, row(&console.get(BACKLOG), group), "what=move");
        let question = confirm(&console, &choice, "to=other");
        assert_eq!(heading(&question), format!("Move {count} jobs to other?"), "{group}");
        confirm(&console, &question, "");
    }
    assert_eq!(console.sandbox.json(&["backlog", "mail"])["waiting"], 11);
    assert_eq!(console.sandbox.json(&["backlog", "other"])["waiting"], 14);
}

#[test]
fn retry_now_ends_the_backoff_of_one_error_group() {
    let console = with_flood(&["--actions"]);
    let question = open(&console, row(&console.get(BACKLOG), "no profile"), "what=retry");
    confirm(&console, &question, "");
    assert_eq!(listed(&console, &["--status", "retrying"], "last_error"), ["timed out after 1"]);
    // The jobs are due now, but have not succeeded yet.
    assert_eq!(listed_ids(&open(&console, row(&console.get(BACKLOG), "no profile"), "/events?")).len(), 3);
}

#[test]
fn the_buttons_of_jobs_without_a_type_select_only_those() {
    let console = with_flood(&["--actions"]);
    console.sandbox.sql("UPDATE outbox_tasks SET event_type = '' WHERE event_type = 'reminder'");
    let page = console.get(BACKLOG);
    let question = open(&console, row(&page, "(no type) 8 3"), "what=cancel");
    assert_eq!(heading(&confirm(&console, &question, "")), "Cancelled 8 jobs.");
}

#[test]
fn a_read_only_backlog_has_no_buttons() {
    let console = with_flood(&[]);
    let page = console.get(BACKLOG);
    assert!(!page.contains("/ask?"), "{page}");
    assert!(text_of(&page).contains("outbox backlog mail"), "{page}");
}

#[test]
fn markup_in_types_keys_and_errors_stays_text() {
    let console = with_flood(&["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id, available_at, last_error) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 12) \
         SELECT 'mail', '\"><script>type&queue=other#', '<img src=x>', '''><script>key', 1e13, \
           '</td><script>error `outbox <img>`' FROM numbers",
    );
    console.sandbox.sql(RECORD_FAILURES);
    let page = console.get(BACKLOG);
    let mut pages = vec![console.get("/"), console.get("/queue?name=mail")];
    for group in ["\"><script>type&queue=other# 12 0", "<img src=x>/'><script>key", "</td><script>error"] {
        let question = open(&console, row(&page, group), "what=cancel");
        assert_eq!(heading(&question), "Cancel 12 jobs?", "{group}");
        pages.extend([question, open(&console, row(&page, group), "/events?")]);
    }
    for page in pages.iter().chain([&page]) {
        assert!(!page.contains("<script>") && !page.contains("<img"), "{page}");
    }
}

#[test]
fn an_empty_backlog_is_shown_and_an_unknown_queue_is_not_found() {
    let console = with_flood(&[]);
    let page = console.get("/backlog?queue=default");
    assert!(heading(&page).contains("events are waiting") && !page.contains("<table"), "{page}");
    for page in ["/backlog", "/backlog?queue=mail%20", "/backlog?queue=%00", "/backlog?queue=%3Cscript%3E"] {
        let (status, response) = console.request(&format!("GET {page}"), &[], "");
        assert_eq!((status, heading(&response).as_str()), (404, "Queue not found."), "{page}");
        assert!(!response.contains("<script>"), "{response}");
    }
}

/// Returns the bar of each minute in the backlog's chart, starting with the first bar that has a count.
fn backlog_bars(page: &str) -> Vec<String> {
    let (_, chart) = page.split_once("<figcaption>Waiting over 30 s").unwrap_or_else(|| panic!("{page}"));
    let mut bars = vec!["0".to_owned(); 60];
    for bar in between(chart.split_once("</svg>").unwrap().0, "<rect", "</rect>") {
        let minute: usize = between(&bar, " x=\"", "\"")[0].split('.').next().unwrap().parse().unwrap();
        bars[minute] = between(&bar, ": ", "</title>").remove(0);
    }
    bars.into_iter().skip_while(|bar| bar == "no count").collect()
}

#[test]
fn the_chart_has_gaps_and_ignores_other_queues() {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue_job("mail", "welcome", &[]);
    // The first process has a timeout in minute 1 and no survey in minute 3. Both count the same jobs in minute 4.
    sandbox.sql(
        "INSERT INTO outbox_relays (relay, version, host, started_at, report) \
         WITH start (m) AS (SELECT unixepoch() / 60 - 20), histories (name, minutes, mail, other) AS ( \
           SELECT 'first', json_array(m, m + 1, m + 2, m + 4, m + 5), \
             json_object('' || m, 40, '' || (m + 1), NULL, '' || (m + 4), 25), json_object('' || (m + 2), 9000) FROM start \
           UNION ALL SELECT 'second', json_array(m + 4), json_object('' || (m + 4), 30), '{}' FROM start) \
         SELECT name, '1', 'host', 0, json_object('observations', json_object('history', \
           json_object('minutes', json(minutes), 'sizes', json_object('mail', json(mail), 'other', json(other))))) \
         FROM histories",
    );
    let page = Console::start(sandbox, &[]).get("/queue?name=mail");
    assert_eq!(backlog_bars(&page)[..7], ["40", "no count", "0", "no count", "30", "0", "no count"]);
    assert!(page.contains("aria-label=\"Waiting over 30 s: at most 40 in"), "{page}");
    let cells = between(&page, "data-l=\"Waiting over 30 s (peak)\">", "</td>");
    assert!(cells[0] == "–" && cells.contains(&"40".to_owned()), "{cells:?}");
}
