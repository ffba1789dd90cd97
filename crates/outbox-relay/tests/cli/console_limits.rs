//! Tests the web console's form that overrides a queue's limits.

use serde_json::{Value, json};

use crate::console::{Console, between, form_id};
use crate::console_actions::{follow, heading, icon};
use crate::console_backlog::{row, text_of};
use crate::sandbox::Sandbox;

/// Serves the idle job queue `mail`, which is configured with a rate of 100/s and at most 8 running jobs.
fn with_limits(arguments: &[&str]) -> Console {
    let sandbox = Sandbox::migrated();
    sandbox.write("outbox.toml", "queues.default.workers = true");
    sandbox.run(&["work", "default", "--once", "--", "true"]).success();
    let policy = r#"--set=queues.mail={ workers = true, rate_limit = "100/s", max_in_flight = 8 }"#;
    sandbox.run(&["work", "mail", "--once", policy, "--", "true"]).success();
    Console::start(sandbox, arguments)
}

/// Returns the rate limit and `max_in_flight` that are in force.
fn in_force(console: &Console) -> Value {
    let limits = console.sandbox.json(&["limit", "mail"]);
    json!([limits["rate_limit"], limits["max_in_flight"]])
}

/// Submits the form of the queue `mail`, and returns the page that follows.
fn set(console: &Console, fields: &str) -> String {
    follow(console, console.submit("/do", &format!("what=limit&queue=mail&{fields}")))
}

#[test]
fn each_limit_is_overridden_separately_and_both_are_reset() {
    let console = with_limits(&["--actions"]);
    let page = console.get("/queue?name=mail");
    assert!(page.contains("name=\"rate\"") && page.contains("name=\"max_in_flight\""), "{page}");
    assert!(!page.contains("reset-limit"), "{page}");
    set(&console, "rate=+5%2Fs+&max_in_flight=");
    assert_eq!(in_force(&console), json!(["5/s", 8]));
    let page = set(&console, "rate=&max_in_flight=2");
    assert_eq!(in_force(&console), json!(["5/s", 2]));
    assert!(between(&page, "<dt>Rate limit</dt><dd>", "</dd>")[0].starts_with("5/s"), "{page}");
    assert!(page.contains("value=\"reset-limit\""), "{page}");
    let page = follow(&console, console.submit("/do", "what=reset-limit&queue=mail"));
    assert_eq!(in_force(&console), json!(["100/s", 8]));
    assert!(icon(&page) == "ok" && !page.contains("reset-limit"), "{page}");
}

#[test]
fn an_override_replaces_the_green_headline_of_an_idle_queue() {
    let console = with_limits(&["--actions"]);
    set(&console, "rate=5%2Fs");
    for page in ["/", "/queue?name=mail"].map(|page| console.get(page)) {
        assert!(icon(&page) == "mid" && heading(&page).contains("\"mail\""), "{page}");
        let text = text_of(&page);
        assert!(["5/s", "100/s", "console of "].iter().all(|part| text.contains(part)), "{text}");
        assert!(page.contains("value=\"reset-limit\""), "{page}");
    }
    assert_eq!(icon(&console.get("/queue?name=default")), "ok");
}

#[test]
fn invalid_limits_and_unknown_queues_change_nothing() {
    let console = with_limits(&["--actions"]);
    let actions = console.sandbox.json(&["actions"]);
    for (fields, hint) in [
        ("queue=mail&rate=0%2Fs", "such as 5/s"),
        ("queue=mail&rate=5", "such as 5/s"),
        ("queue=mail&rate=off", "such as 5/s"),
        ("queue=mail&rate=%3Cscript%3E", "such as 5/s"),
        ("queue=mail&rate=5%2Fs&max_in_flight=0", "whole number"),
        ("queue=mail&max_in_flight=-1", "whole number"),
        ("queue=mail&max_in_flight=1.5", "whole number"),
        ("queue=mail&max_in_flight=4294967296", "whole number"),
        ("queue=mail&rate=&max_in_flight=", "Enter a rate or a concurrency"),
        ("queue=nowhere&rate=5%2Fs", "nowhere"),
    ] {
        let (status, page) = console.submit("/do", &format!("what=limit&{fields}"));
        assert!(status == 400 && text_of(&page).contains(hint), "{fields}: {page}");
        assert!(!page.contains("<script>"), "{page}");
    }
    assert_eq!(in_force(&console), json!(["100/s", 8]));
    assert_eq!(console.sandbox.json(&["actions"]), actions);
}

#[test]
fn a_read_only_console_shows_an_override_but_cannot_change_it() {
    let console = with_limits(&[]);
    console.sandbox.run(&["limit", "mail", "--rate", "5/s"]).success();
    let page = console.get("/queue?name=mail");
    assert!(!page.contains("page_token") && page.contains("outbox limit mail --reset"), "{page}");
    let origin = format!("Origin: http://{}", console.address);
    for fields in ["what=limit&queue=mail&rate=1%2Fs", "what=reset-limit&queue=mail"] {
        assert_eq!(console.request("POST /do", &[&origin], fields).0, 403, "{fields}");
    }
    assert_eq!(in_force(&console), json!(["5/s", 8]));
}

#[test]
fn a_change_of_limits_requires_the_csrf_token() {
    let console = with_limits(&["--actions"]);
    set(&console, "rate=5%2Fs");
    let origin = format!("Origin: http://{}", console.address);
    for fields in ["what=limit&queue=mail&rate=1%2Fs", "what=reset-limit&queue=mail"] {
        for token in ["", "&page_token=0000"] {
            let (status, page) =
                console.request("POST /do", &[&origin], &format!("{fields}{token}&{}", form_id()));
            assert!(status == 400 && page.contains("This form has expired."), "{fields}: {page}");
        }
    }
    assert_eq!(in_force(&console), json!(["5/s", 8]));
}

#[test]
fn the_audit_log_shows_the_old_and_new_limit_without_an_undo_button() {
    let console = with_limits(&["--actions"]);
    set(&console, "rate=5%2Fs");
    let audit = console.get("/audit");
    let entry = row(&audit, "rate_limit 5/s (was 100/s)");
    assert!(text_of(entry).contains("console of ") && !entry.contains("/ask?"), "{entry}");
    let page = console.get(&between(entry, "href=\"", "\"")[0]);
    assert!(heading(&page).contains("mail") && text_of(&page).contains("5/s (was 100/s)"), "{page}");
    assert!(!page.contains("/ask?"), "{page}");
}
