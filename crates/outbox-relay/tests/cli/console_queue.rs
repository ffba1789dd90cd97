//! Tests the web console's page of a queue, its headline and list of problems, and the summary of folded filters.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::console::{Console, between};
use crate::console_actions::{heading, icon};
use crate::sandbox::{Running, Sandbox, wait_until};

/// Serves the queue `default`, which has a sink, and the job queue `mail`, which has completed one job.
fn with_both_kinds() -> Console {
    let sandbox = Sandbox::migrated();
    sandbox.enqueue("1");
    sandbox.run(&["run", "--once"]).success();
    sandbox.enqueue_job("mail", "welcome", &[]);
    let policy =
        r#"--set=queues.mail={ workers = true, lease = "90s", max_retries = 3, rate_limit = "50/s" }"#;
    sandbox.run(&["work", "mail", "--once", policy, "--", "true"]).success();
    Console::start(sandbox, &["--actions"])
}

#[test]
fn only_the_page_of_a_queue_has_its_charts_and_policy() {
    let console = with_both_kinds();
    let page = console.get("/queue?name=mail");
    let details = ["Completed jobs per minute", "Run time", "Wait for a worker", "Policy"];
    assert!(details.iter().all(|text| page.contains(text)), "{page}");
    for (label, value) in [("Lease", "90 s"), ("Retries", "At most 3"), ("Rate limit", "50/s")] {
        assert_eq!(between(&page, &format!("<dt>{label}</dt><dd>"), "</dd>"), [value]);
    }
    for list in ["/", "/jobs"].map(|list| console.get(list)) {
        assert!(list.contains("href=\"/queue?name=mail\""), "{list}");
        assert!(!details.iter().any(|text| list.contains(text)), "{list}");
    }
    let page = console.get("/queue?name=default");
    assert!(page.contains("<dt>Ordering</dt><dd>By key.") && !page.contains("welcome"), "{page}");
}

#[test]
fn a_problem_appears_only_on_the_page_of_its_queue_and_its_title_only_once() {
    let console = with_both_kinds();
    console.sandbox.run(&["pause", "default"]).success();
    let paused = console.get("/queue?name=default");
    assert_eq!(heading(&paused), "Queue \"default\" is paused.");
    assert_eq!(between(&paused, "<main", "</main>")[0].matches("is paused").count(), 1, "{paused}");
    assert_eq!(heading(&console.get("/queue?name=mail")), "No problems found.");
    for page in ["/queue?name=mail", "/jobs"].map(|page| console.get(page)) {
        assert!(!page.contains("paused.") && !page.contains("Resume"), "{page}");
    }
}

#[test]
fn a_queue_with_any_name_is_linked_and_resumed() {
    let console = with_both_kinds();
    console.sandbox.sql(
        "INSERT INTO outbox_queues (queue, paused) VALUES ('..', 1), ('a/../b', 1), (' 100% +1 ', 1), ('%2F', 1), \
         ('\"><script>&name=mail#é', 1)",
    );
    let overview = console.get("/");
    let links = between(&overview, "<div class=\"path\"><a href=\"", "\"");
    let pages: Vec<_> = links.iter().map(|link| console.get(link)).collect();
    for name in ["..", "a/../b", " 100% +1 ", "%2F", "\"><script>&name=mail#é"] {
        let is_its_page = |page: &&String| between(page, "ueue <strong>", "</strong>") == [name];
        let page = pages.iter().find(is_its_page).unwrap_or_else(|| panic!("{name:?} is not in {links:?}"));
        assert!(!page.contains("<script>"), "{page}");
        let fields = format!("what=resume&queue={}", utf8_percent_encode(name, NON_ALPHANUMERIC));
        let (_, response) = console.submit("/do", &fields);
        let page = console.get(&between(&response, "location: ", "\r\n")[0]);
        assert!(is_its_page(&&page) && page.contains(">Pause "), "{page}");
    }
}

#[test]
fn an_unknown_queue_is_not_found() {
    let console = with_both_kinds();
    for page in ["/queue", "/queue?name=mail%20", "/queue?name=%00", "/queue?name=%3Cscript%3E"] {
        let (status, response) = console.request(&format!("GET {page}"), &[], "");
        assert_eq!((status, heading(&response).as_str()), (404, "Queue not found."), "{page}");
        assert!(!response.contains("<script>"), "{response}");
    }
}

#[test]
fn folded_filters_name_the_active_ones() {
    let console = with_both_kinds();
    for (page, expected) in [
        ("/events", &[][..]),
        ("/events?queue=mail&status=ready&attempts_left=1", &["mail", "ready", "1"]),
        ("/failures?type=%3Cb%3E&since=2h", &["<b>", "2h"]),
    ] {
        let page = console.get(page);
        let (_, fold) = page.split_once("id=\"filters\">").unwrap();
        assert_eq!(between(fold.split_once("</summary>").unwrap().0, "<b>", "</b>"), expected);
    }
}

/// Configures the job queue `mail` with a deadline that no test reaches, and enqueues 12 jobs.
fn with_deadline() -> Sandbox {
    let sandbox = Sandbox::migrated();
    sandbox.write(
        "outbox.toml",
        "[queues.mail]\nworkers = true\nalert_after_waiting = '2h'\nretry = { initial = '1h', max = '1h' }",
    );
    sandbox.run(&["work", "mail", "--once", "--", "true"]).success();
    sandbox.sql(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id) \
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 12) \
         SELECT 'mail', 'update_user', 'outbox-job', n FROM numbers",
    );
    sandbox
}

/// Starts a worker whose first job never ends.
fn start_busy_worker(sandbox: &Sandbox) -> Running {
    let worker = sandbox.start(&["work", "mail", "--", "sh", "-c", "while echo running; do sleep 1; done"]);
    worker.wait_for_output("running");
    wait_until("the worker's heartbeat", || sandbox.run(&["workers"]).stdout.contains("mail"));
    worker
}

/// Asserts that the overview and the queue's page have a neutral headline that contains `title`.
#[track_caller]
fn assert_note_is_headline(console: &Console, title: &str) {
    for page in ["/", "/queue?name=mail"].map(|page| console.get(page)) {
        assert!(icon(&page) == "mid" && heading(&page).contains(title), "{page}");
        assert!(page.contains("href=\"/backlog?queue=mail\""), "{page}");
    }
}

#[test]
fn a_missing_worker_is_the_headline_before_the_deadline() {
    let sandbox = with_deadline();
    sandbox.sql(
        "UPDATE outbox_tasks SET created_at = created_at - 660000; \
         UPDATE outbox_relays SET seen_at = seen_at - 660000, stopped_at = stopped_at - 660000",
    );
    assert_note_is_headline(&Console::start(sandbox, &[]), "worker");
}

#[test]
fn a_failing_type_is_the_headline_before_the_deadline() {
    let sandbox = with_deadline();
    sandbox.run(&["work", "mail", "--once", "--", "false"]).success();
    assert_note_is_headline(&Console::start(sandbox, &[]), "12 update_user jobs are being retried");
}

#[test]
fn a_busy_queue_is_green_until_its_jobs_have_waited_for_30_seconds() {
    let sandbox = with_deadline();
    let _worker = start_busy_worker(&sandbox);
    // The jobs stay young, however slow the machine is.
    sandbox.sql("UPDATE outbox_tasks SET created_at = created_at + 3600000");
    let console = Console::start(sandbox, &[]);
    for page in ["/", "/queue?name=mail"].map(|page| console.get(page)) {
        assert_eq!(icon(&page), "ok", "{page}");
    }
    console.sandbox.sql("UPDATE outbox_tasks SET created_at = created_at - 3660000");
    wait_until("the cached snapshot expires", || icon(&console.get("/")) != "ok");
    assert_note_is_headline(&console, "waiting for a free worker");
}
