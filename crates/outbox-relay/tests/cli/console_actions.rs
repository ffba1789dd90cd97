//! Tests search, paging, row selection and bulk actions in the web console.

use std::collections::HashSet;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::console::{Console, FAILED_ID, between};
use crate::sandbox::{Sandbox, wait_until};

/// Serves one failed event, followed by 450 waiting events in the queue `default`.
fn with_backlog() -> Console {
    let console = Console::serve(&["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 450) \
         SELECT 'Order', 'k' || n, CASE n % 2 WHEN 0 THEN 'OrderPaid' ELSE 'OrderSent' END FROM numbers; \
         INSERT INTO outbox_queues (queue) VALUES ('other')",
    );
    console
}

pub(crate) fn heading(page: &str) -> String {
    between(page, "<h1>", "</h1>").concat()
}

pub(crate) fn listed_ids(page: &str) -> Vec<String> {
    between(page, "name=\"id\" value=\"", "\"")
}

/// Follows the Older links from `first`, and returns every page.
fn all_pages(console: &Console, first: &str) -> Vec<String> {
    let next =
        |page: &String| between(page, "rel=\"next\" href=\"", "\"").first().map(|link| console.get(link));
    std::iter::successors(Some(console.get(first)), next).take(10).collect()
}

/// Submits the form of a confirmation page with the `more` fields, and returns the page that follows.
pub(crate) fn confirm(console: &Console, page: &str, more: &str) -> String {
    let form = &page[page.find("class=\"confirm\"").unwrap_or_else(|| panic!("{page}"))..];
    let encode = |input: &String| {
        let (name, value) = input.split_once("\" value=\"").unwrap();
        format!("{name}={}&", utf8_percent_encode(value, NON_ALPHANUMERIC))
    };
    let fields: String = between(form, "type=\"hidden\" name=\"", "\">").iter().map(encode).collect();
    follow(console, console.submit(&between(form, "action=\"", "\"")[0], &(fields + more)))
}

pub(crate) fn follow(console: &Console, (status, response): (u16, String)) -> String {
    if status == 303 { console.get(&between(&response, "location: ", "\r\n")[0]) } else { response }
}

#[test]
fn paging_reaches_every_match() {
    let console = with_backlog();
    for (first, sizes) in [("/events", &[200, 200, 51][..]), ("/events?q=paid", &[200, 25])] {
        let pages: Vec<_> = all_pages(&console, first).iter().map(|page| listed_ids(page)).collect();
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), sizes);
        assert_eq!(pages.concat().iter().collect::<HashSet<_>>().len(), sizes.iter().sum::<usize>());
    }
    assert_eq!(console.request("GET /events?before=x", &[], "").0, 400);
}

#[test]
fn a_lookup_scans_further_on_request_or_if_it_finds_nothing() {
    let console = with_backlog();
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 20001) \
         SELECT 'Order', CASE n WHEN 20001 THEN 'k1' ELSE n END FROM numbers",
    );
    for search in ["key=Order/k", "q=k"] {
        let page = console.get(&format!("/events?{search}1"));
        assert_eq!(heading(&page), "1 event found among the latest 20,000 events of each queue.");
        let link =
            between(&page, "href=\"", "\"").into_iter().find(|link| link.ends_with("deep=yes")).unwrap();
        assert_eq!(heading(&console.get(&link)), "2 events found.");
        assert_eq!(heading(&console.get(&format!("/events?{search}2"))), "1 event found.");
    }
    assert!(console.sandbox.run(&["why", "Order/k2"]).success().starts_with("Key Order/k2"));
}

#[test]
fn text_search_finds_parts_and_never_offers_to_change_all_matches() {
    let console = with_backlog();
    let page = console.get("/events?q=k77");
    assert_eq!(heading(&page), "1 event found.");
    assert!(!page.contains("/ask?"), "{page}");
    assert!(
        listed_ids(&console.get(&format!("/events?q={}", &FAILED_ID[..8]))).contains(&FAILED_ID.to_owned())
    );
    let by_type = follow(&console, console.request("GET /events?q=OrderPaid", &[], ""));
    assert!(by_type.contains("type=OrderPaid&amp;what=cancel"), "{by_type}");
    // A UUID that is not an event's id can be an aggregate id.
    let uuid = "11111111-2222-4333-8444-555555555555";
    console.sandbox.enqueue(uuid);
    assert_eq!(heading(&console.get(&format!("/events?q={uuid}"))), "1 event found.");
}

#[test]
fn bulk_buttons_work_on_the_unfiltered_list_and_beyond_the_first_page() {
    let console = with_backlog();
    let page = console.get("/events");
    assert!(!page.contains(FAILED_ID));
    let link = between(&page, "href=\"", "\"").into_iter().find(|link| link.ends_with("what=retry")).unwrap();
    assert_eq!(heading(&confirm(&console, &console.get(&link), "")), "Queued 1 event for retry.");
}

#[test]
fn only_the_selected_rows_change() {
    let console = with_backlog();
    let ids = listed_ids(&console.get("/events"));
    let (_, page) = console
        .submit("/ask", &format!("what=cancel&selection=yes&id={}&id={}&id={FAILED_ID}", ids[0], ids[5]));
    assert!(
        page.contains("Cancel 2 events?") && page.contains("1 of the selected events will not change"),
        "{page}"
    );
    assert_eq!(heading(&confirm(&console, &page, "")), "Cancelled 2 events.");
    let cancelled = listed_ids(&console.get("/events?status=discarded"));
    assert_eq!(cancelled, [ids[0].clone(), ids[5].clone()]);
    // An empty selection must not mean all events.
    for page in ["/ask", "/do"] {
        let (status, text) = console.submit(page, "what=cancel&selection=yes&expect=448");
        assert!(status == 400 && text.contains("No rows are selected."), "{text}");
    }
}

#[test]
fn any_waiting_or_failed_events_can_be_moved() {
    let console = with_backlog();
    let choice = console.get("/ask?what=move&queue=default");
    assert!(
        choice.contains("<option value=\"other\">") && !choice.contains("<option value=\"default\">"),
        "{choice}"
    );
    console.sandbox.run(&["pause", "default"]).success();
    let question = confirm(&console, &choice, "to=other");
    assert_eq!(heading(&question), "Move 451 events to other?");
    confirm(&console, &question, "");
    wait_until("the move", || console.sandbox.json(&["actions"])[0]["events"] == 451);
    assert_eq!(heading(&console.get("/events?queue=default")), "No matching events.");
}

#[test]
fn the_audit_log_is_paged() {
    let console = Console::serve(&[]);
    console.sandbox.sql(
        "INSERT INTO outbox_actions (at, who, what, filter) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 250) \
         SELECT unixepoch() * 1000, 'ann', 'pause', 'q' || n FROM numbers",
    );
    let pages = all_pages(&console, "/audit");
    let listed: Vec<String> = pages.iter().flat_map(|page| between(page, "href=\"/done/", "\"")).collect();
    assert_eq!(pages.len(), 5);
    assert_eq!(listed, (1..=250).rev().map(|no| no.to_string()).collect::<Vec<_>>());
    assert_eq!(heading(&console.get("/done/1")), "Paused q1.");
}

/// Returns the CSS class of the icon next to the page's heading.
pub(crate) fn icon(page: &str) -> String {
    between(page.split_once("id=\"answer\"").unwrap().1, "<svg class=\"", "\"").remove(0)
}

fn buttons(page: &str) -> Vec<String> {
    between(page, "<a class=\"btn", "</a>")
        .iter()
        .map(|html| html.rsplit('>').next().unwrap().to_owned())
        .collect()
}

#[test]
fn events_that_leave_before_the_confirmation_are_reported_as_skipped() {
    let console = with_backlog();
    let question = console.get("/ask?what=cancel&type=OrderPaid");
    console.sandbox.run(&["cancel", "--key", "Order/k2"]).success();
    confirm(&console, &question, "");
    wait_until("the cancel", || heading(&console.get("/done/2")) == "Cancelled 224 events.");
    let page = console.get("/done/2");
    assert!(icon(&page) == "warn" && page.contains("Skipped 1 of 225 events"), "{page}");
    assert!(console.get("/audit").contains("Incomplete"));
    // More matches than the operator confirmed need a new confirmation.
    let (_, page) = console.submit("/do", "what=cancel&type=OrderSent&expect=224");
    assert_eq!(heading(&page), "The filter now matches 225 events instead of 224.");
}

#[test]
fn a_slow_replay_shows_its_progress_and_can_be_aborted() {
    let console = with_backlog();
    console.sandbox.run(&["run", "--once"]).success();
    let question = console.get("/ask?what=replay&type=OrderPaid");
    assert!(confirm(&console, &question, "rate=0").contains("aria-invalid"));
    // Submitting the form again leads to the same action.
    for _ in 0..2 {
        let page = confirm(&console, &question, "rate=1&new_ids=yes");
        assert_eq!(heading(&page), "Running: Replay 225 events with new ids.");
        assert!(page.contains(" of 225 changed") && page.contains("data-running"), "{page}");
        assert_eq!(buttons(&page), ["Abort"]);
    }
    assert_eq!(console.sandbox.json(&["actions"]).as_array().unwrap().len(), 1);
    let page = follow(&console, console.submit("/do", "what=abort&action=1"));
    assert_eq!(heading(&page), "Aborted: Replay 225 events with new ids.");
    assert!(icon(&page) == "warn" && buttons(&page).is_empty(), "{page}");
    let (status, page) = console.submit("/do", "what=resume-action&action=1");
    assert!(status == 400 && page.contains("cannot be resumed"), "{page}");
}

#[test]
fn an_interrupted_action_is_resumed() {
    let console = with_backlog();
    console.sandbox.run(&["run", "--once"]).success();
    let replay = console.sandbox.start(&["replay", "--type", "OrderPaid", "--rate", "1"]);
    wait_until("the first batch", || console.sandbox.json(&["actions"])[0]["events"].as_u64() > Some(0));
    replay.signal(rustix::process::Signal::INT);
    replay.wait_for_exit();
    let page = console.get("/done/1");
    assert_eq!(heading(&page), "Interrupted: Replay 225 events.");
    assert_eq!(icon(&page), "warn");
    assert_eq!(buttons(&page), ["Resume", "Abort"]);
    // Lift the rate limit, to keep the test short.
    console.sandbox.sql("UPDATE outbox_actions SET interval_us = NULL");
    assert_eq!(console.submit("/do", "what=resume-action&action=1").0, 303);
    wait_until("the replay", || heading(&console.get("/done/1")) == "Queued 225 events for replay.");
}

#[test]
fn only_an_event_in_backoff_can_be_retried_now() {
    let console = with_backlog();
    console.sandbox.sql(
        "UPDATE outbox_tasks SET available_at = (unixepoch() + 3600) * 1000, retry_count = 1, last_error = 'HTTP 409' \
         WHERE aggregate_id = 'k1'",
    );
    let id = |key: &str| listed_ids(&console.get(&format!("/events?q={key}"))).concat();
    let has_button = |key| console.get(&format!("/event/{}", id(key))).contains(">Retry now</button>");
    assert!(has_button("k1") && !has_button("k2"));
    let question = console.get("/ask?what=retry-now&all=yes");
    assert_eq!(heading(&confirm(&console, &question, "")), "Ended the backoff of 1 event.");
    assert!(!has_button("k1"));
}

fn action_count(console: &Console) -> usize {
    console.sandbox.json(&["actions"]).as_array().unwrap().len()
}

#[test]
fn a_restore_announces_and_skips_a_running_job() {
    for is_undo in [true, false] {
        let console = Console::start(Sandbox::migrated(), &["--actions"]);
        let id = console.sandbox.enqueue_job("mail", "keyless", &[]);
        let script = "echo started; while [ -e outbox.db ]; do sleep 0.2; done";
        let worker = console.sandbox.start(&["work", "mail", "--lease=1h", "--", "sh", "-c", script]);
        worker.wait_for_output("started");
        let cancel = console.sandbox.json(&["cancel", "--running", "--id", &id])["action"].clone();
        let form = if is_undo {
            format!("what=undo&action={cancel}")
        } else {
            format!("what=restore&id={id}&expect=1")
        };
        let (_, question) = console.submit("/do", &form);
        assert!(question.contains(&format!("1 cancelled job yet, such as {id}")), "{question}");
        assert!(heading(&question).ends_with('?'), "{question}");
        confirm(&console, &question, "");
        assert_eq!(console.sandbox.json(&["actions"])[0]["skipped"], 1);
        assert_eq!(console.sandbox.column(&id, "receipt"), "cancelled");
    }
}

#[test]
fn undoing_a_move_asks_about_the_order_and_escapes_the_queue_name() {
    let console = Console::start(Sandbox::migrated(), &["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_queues (queue) VALUES ('<b>'); \
         INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type) \
         VALUES ('<b>', 'Order', '1', 'First'), ('<b>', 'Order', '1', 'Second')",
    );
    console.sandbox.run(&["move", "--type", "First", "--to", "default", "--allow-reordering"]).success();
    console.sandbox.sql("UPDATE outbox_tasks SET status = 'PUBLISHED' WHERE event_type = 'Second'");
    let (_, question) = console.submit("/do", "what=undo&action=1");
    assert_eq!(heading(&question), "Undo action 1?");
    assert!(question.contains("out of order: queue &quot;&lt;b&gt;&quot;"), "{question}");
    assert!(question.contains("--type First") && !question.contains("be aborted"), "{question}");
    console.sandbox.sql("UPDATE outbox_actions SET state = 'interrupted', command = 'move'");
    let (_, question) = console.submit("/do", "what=undo&action=1");
    assert!(question.contains("It is unfinished, and will be aborted."), "{question}");
    assert_eq!(heading(&confirm(&console, &question, "")), "Undo action 1?");
    assert_eq!(action_count(&console), 1);
    confirm(&console, &question, "allow_reordering=yes");
    wait_until("the undo", || heading(&console.get("/done/2")) == "Undid action 1: moved 1 event back.");
}

#[test]
fn a_retry_warns_about_a_disabled_endpoint() {
    let console = Console::start(Sandbox::migrated(), &["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret, disabled_at) VALUES ('ep1', 'default', 't', 'unused', 'unused', 1); \
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('endpoint:ep1', 'Order/1'); \
         UPDATE outbox_tasks SET status = 'FAILED'",
    );
    let command = console.sandbox.run(&["failed", "retry", "--endpoint", "ep1", "--dry-run"]);
    assert!(command.stderr.contains("warning: the endpoint \"ep1\" is disabled"), "{command:?}");
    let (_, question) = console.submit("/do", "what=retry&endpoint=ep1&expect=1");
    assert!(question.contains("The endpoint &quot;ep1&quot; is disabled"), "{question}");
    assert_eq!(action_count(&console), 0);
    confirm(&console, &question, "");
    assert_eq!(action_count(&console), 1);
}

#[test]
fn a_replay_warns_about_retention_and_misread_times_even_if_nothing_matches() {
    let console = Console::serve(&["--actions"]);
    let page = console.get("/ask?what=replay&since=6months");
    assert_eq!(heading(&page), "No matching events.");
    assert!(page.contains("past retention"), "{page}");
    let page = console.get("/ask?what=replay&since=23:59:59.999");
    assert!(page.contains("read as yesterday"), "{page}");
}

#[test]
fn a_cancel_reports_the_matching_jobs_that_are_running() {
    let console = Console::start(Sandbox::migrated(), &["--actions"]);
    console.sandbox.enqueue_job("mail", "keyless", &[]);
    let script = "echo started; while [ -e outbox.db ]; do sleep 0.2; done";
    let worker = console.sandbox.start(&["work", "mail", "--", "sh", "-c", script]);
    worker.wait_for_output("started");
    let note = "1 job is running and cannot be changed.";
    assert!(console.get("/ask?what=cancel&queue=mail").contains(note));
    assert!(!console.get("/ask?what=cancel-running&queue=mail").contains(note));
}

#[test]
fn the_console_rejects_the_same_mistakes_as_the_command_line() {
    let console = Console::serve(&["--actions"]);
    for (form, error) in [
        ("what=retry&queue=%3Cb%3E", "No queue &quot;&lt;b&gt;&quot;"),
        ("what=pause&queue=typo", "No queue &quot;typo&quot;"),
        ("what=retry&endpoint=typo", "Found no endpoint"),
        ("what=retry&since=1h&until=2h", "must be earlier"),
        ("what=move&queue=default&to=typo", "unknown queue"),
    ] {
        let (status, page) = console.submit("/do", form);
        assert!(status == 400 && page.contains(error), "{form}: {page}");
    }
    assert_eq!(action_count(&console), 0);
    assert_eq!(heading(&console.get("/ask?what=retry&since=2999-01-01T00:00:00Z")), "No matching events.");
}
