//! Tests that the web console's pages keep their filters and the user's input, hide what they must, and are green only if all is well.

use crate::console::{Console, FAILED_ID, between};
use crate::sandbox::Sandbox;

#[cfg(feature = "redis")]
fn icon(page: &str) -> String {
    between(&between(page, "id=\"answer\">", "<h1>")[0], "href=\"#", "\"").concat()
}

fn heading(page: &str) -> String {
    between(page, "<h1>", "</h1>").concat()
}

/// Returns the target of the first link that ends with `label`.
fn link(page: &str, label: &str) -> String {
    let (before, _) = page.split_once(&format!("{label}</a>")).expect(label);
    between(&before[before.rfind("<a ").unwrap()..], "href=\"", "\"").remove(0)
}

#[test]
fn a_result_is_hidden_like_a_payload() {
    let sandbox = Sandbox::migrated();
    sandbox
        .run(&[
            "enqueue",
            "--queue",
            "mail",
            "--type",
            "send",
            "--idempotency-key",
            "User/1",
            "--payload",
            "\"hunter2\"",
        ])
        .success();
    let work = || sandbox.run(&["work", "mail", "--once", "--", "cat"]).success();
    work();
    sandbox.run(&["replay", "--queue", "mail"]).success();
    work();
    let id = sandbox.json(&["list"])[0]["id"].as_str().unwrap().to_owned();
    for command in [&["list"][..], &["show", &id], &["why", &id]] {
        for format in ["table", "json"] {
            let output = sandbox.run(&[command, &["--format", format]].concat()).success();
            assert!(!output.contains("hunter2"), "{command:?}: {output}");
        }
    }
    assert!(sandbox.json(&["show", &id, "--payload"]).to_string().matches("hunter2").count() > 1);
    let console = Console::start(sandbox, &["--set", "console.payloads=false"]);
    for page in ["/events", &format!("/event/{id}")] {
        assert!(!console.get(page).contains("hunter2"), "{page}");
    }
}

#[test]
fn links_keep_the_filters_and_a_confirmation_states_them() {
    let console = Console::serve(&["--actions"]);
    console.sandbox.sql(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, available_at) VALUES
         ('shop/Order', '1', '\"Smith \\u0026 Sons\"', NULL), ('shop/Order', '1', '1', 9000000000000), ('shop/Order', '2', '1', NULL)",
    );
    let waiting = console.get(&link(&console.get("/events?q=shop/Order/1"), ">Delayed"));
    assert_eq!(heading(&waiting), "1 event found.");
    let question = console.get(&link(&console.get(&link(&waiting, ">All")), "Cancel waiting events"));
    assert_eq!(heading(&question), "Cancel 2 events?");
    assert!(
        question.contains("Filters: key &quot;shop") && question.contains("1 event is not due yet"),
        "{question}"
    );
    let in_payloads =
        link(&console.get("/events?queue=default&q=smith+%26+sons"), "Search payloads for this text");
    assert!(
        in_payloads.contains("queue=default") && heading(&console.get(&in_payloads)).starts_with("1 match "),
        "{in_payloads}"
    );
}

#[test]
fn a_mistake_in_a_filter_keeps_the_form_and_names_the_fix() {
    let console = Console::serve(&[]);
    for (page, status, fix) in [
        ("/events?type=Kept&since=soon", 400, "2h"),
        ("/failures?type=Kept&key=7", 400, "TYPE"),
        ("/failures?type=Kept&queue=defualt", 404, "queues: default"),
        ("/failures?type=Kept&endpoint=none", 404, "outbox endpoints"),
        ("/events?type=Kept&tenant=none", 404, "no events from a source"),
    ] {
        let (found, text) = console.request(&format!("GET {page}"), &[], "");
        assert!(
            found == status && text.contains("value=\"Kept\"") && text.contains("aria-invalid"),
            "{page}: {text}"
        );
        assert!(between(&text, "role=\"alert\">", "</p>")[0].contains(fix), "{page}: {text}");
    }
    let (_, missing) =
        console.request("GET /done/9", &[&format!("Referer: http://{}/audit", console.address)], "");
    assert_eq!(link(&missing, ">Back"), "/audit");
}

#[cfg(feature = "redis")]
#[test]
fn a_page_is_not_green_while_its_subject_is_in_trouble() {
    let sandbox = Sandbox::migrated();
    let config = sandbox.read("outbox.toml");
    let more = "[queues.broker]\nsink = \"down\"\n[sinks.down]\ntype = \"redis\"\nurl = \"redis://127.0.0.1:1\"\n\
         [queues.mail]\nworkers = true\nmax_retries = 0\n[schedules.report]\nqueue = \"mail\"\ncron = \"0 0 1 1 *\"";
    sandbox.write("outbox.toml", &format!("{config}\n{more}"));
    let _relay = sandbox.start(&["run"]);
    let console = Console::start(sandbox, &[]);
    crate::sandbox::wait_until("the sink's outage is the headline", || {
        heading(&console.get("/relays")).contains("\"down\"")
    });
    for page in ["/", "/relays", "/queue?name=broker", "/schedule?name=report"] {
        assert_ne!(icon(&console.get(page)), "ok", "{page}");
    }
    assert_eq!(icon(&console.get("/queue?name=default")), "ok");
    console.sandbox.run(&["schedules", "run", "report"]).success();
    console.sandbox.run(&["work", "mail", "--once", "--", "false"]).success();
    assert_eq!(heading(&console.get("/schedule?name=report")), "The last run of schedule \"report\" failed.");
}

#[test]
fn a_restored_dead_letter_does_not_look_like_a_new_failure() {
    let console = Console::serve(&[]);
    for command in ["discard", "restore"] {
        console.sandbox.run(&["failed", command, "--all"]).success();
    }
    let page = console.get(&format!("/event/{FAILED_ID}"));
    assert!(
        heading(&page).contains("was restored") && page.contains("Restored as a dead letter by "),
        "{page}"
    );
}
