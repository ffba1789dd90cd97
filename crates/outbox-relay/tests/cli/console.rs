//! The page for operators: who may see it, and who may change something.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::bench::{Bench, Running};
use crate::suggestions::OVERLAPPING_ERRORS;

const FAILED_ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

/// A console over a database with one failed event.
struct Console {
    bench: Bench,
    address: String,
    _running: Running,
}

impl Console {
    fn serve(arguments: &[&str]) -> Self {
        let bench = Bench::migrated();
        bench.sql(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload, headers) \
             VALUES ('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90', 'Order', '<b>7</b>', '\"><script>', '{\"secret\": \"<i>\"}', 'no headers')",
        );
        bench.run(&["run", "--once"]).good();
        bench.write("token", "open sesame\n");
        let running = bench.start(&[&["console", "--listen", "127.0.0.1:0"], arguments].concat());
        let address = running.prints("http://").trim_start_matches("http://").to_owned();
        Self { bench, address, _running: running }
    }

    /// Status and the whole answer.
    fn asks(&self, request: &str, headers: &[&str], body: &str) -> (u16, String) {
        let host = format!("Host: {}", self.address);
        let has_host = headers.iter().any(|header| header.starts_with("Host:"));
        let mut text =
            format!("{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
        for header in headers.iter().copied().chain((!has_host).then_some(host.as_str())) {
            text += header;
            text += "\r\n";
        }
        if !body.is_empty() {
            text += "Content-Type: application/x-www-form-urlencoded\r\n";
        }
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.write_all((text + "\r\n" + body).as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        (answer.split(' ').nth(1).unwrap().parse().unwrap(), answer)
    }

    fn gets(&self, page: &str) -> String {
        let (status, answer) = self.asks(&format!("GET {page}"), &[], "");
        assert_eq!(status, 200, "{answer}");
        answer
    }

    /// What each form of a page has.
    fn page_token(&self) -> String {
        let page = self.gets("/failures");
        let (_, rest) = page.split_once("name=\"page_token\" value=\"").expect("a form");
        rest[..64].to_owned()
    }

    /// Whether the event is still failed after somebody asked for a retry.
    fn retries(&self, headers: &[&str], page_token: &str) -> (u16, bool) {
        let body = format!("page_token={page_token}&what=retry&id={FAILED_ID}");
        let (status, _) = self.asks("POST /do", headers, &body);
        (status, self.bench.json(&["failed", "list"]).as_array().unwrap().is_empty())
    }
}

#[test]
fn a_change_must_come_from_the_page() {
    let console = Console::serve(&["--actions"]);
    let (token, here) = (console.page_token(), format!("Origin: http://{}", console.address));
    for (headers, token) in [
        (&[][..], token.as_str()),
        (&["Origin: http://elsewhere.example"], &token),
        (&["Origin: null"], &token),
        (&[here.as_str(), "Sec-Fetch-Site: cross-site"], &token),
        (&[here.as_str()], "0000"),
        (&[here.as_str()], ""),
    ] {
        let (status, is_retried) = console.retries(headers, token);
        assert!((400..500).contains(&status) && !is_retried, "{headers:?}: {status}");
    }
    assert_eq!(console.retries(&[&here], &token), (303, true));
}

#[test]
fn a_queue_is_paused_and_resumed_on_its_page() {
    let console = Console::serve(&["--actions"]);
    let (token, here) = (console.page_token(), format!("Origin: http://{}", console.address));
    for (button, what, is_paused) in [("Pause default", "pause", true), ("Resume default", "resume", false)] {
        let page = console.gets("/events?queue=default");
        assert!(page.contains(button) && page.contains(&format!("outbox {what} default")), "{page}");
        let body = format!("page_token={token}&what={what}&queue=default");
        assert_eq!(console.asks("POST /do", &[&here], &body).0, 303);
        assert_eq!(console.bench.json(&["status"])[0]["paused"], is_paused);
    }
    assert!(!console.gets("/events").contains("Pause"));
}

#[test]
fn who_may_only_look_sees_commands() {
    let console = Console::serve(&[]);
    let page = console.gets("/failures");
    assert!(!page.contains("method=\"post\"") && page.contains("outbox failed retry"), "{page}");
    let here = format!("Origin: http://{}", console.address);
    assert_eq!(console.retries(&[&here], "0000"), (403, false));
}

#[test]
fn users_text_stays_text() {
    let console = Console::serve(&["--actions"]);
    for page in [
        "/",
        "/failures",
        "/relays",
        "/events",
        "/events?type=%22%3E%3Cscript%3E",
        &format!("/event/{FAILED_ID}"),
    ] {
        let text = console.gets(page);
        assert!(
            !text.contains("\"><script>") && !text.contains("<b>7</b>") && !text.contains("<i>\""),
            "{page}: {text}"
        );
        assert!(text.contains("content-security-policy: default-src 'none'"), "{text}");
    }
    assert!(console.gets(&format!("/event/{FAILED_ID}")).contains("&quot;secret&quot;"));
    let hidden = Console::serve(&["--set", "console.payloads=false"]);
    let text = hidden.gets(&format!("/event/{FAILED_ID}"));
    assert!(!text.contains("secret") && text.contains("Hidden by console.payloads = false"), "{text}");
}

#[test]
fn a_page_is_not_shown_under_a_strangers_name() {
    let console = Console::serve(&[]);
    for (host, expected) in [("elsewhere.example", 421), ("localhost:7", 200), ("[::1]", 200)] {
        let (status, answer) = console.asks("GET /", &[&format!("Host: {host}")], "");
        assert_eq!(status, expected, "{host}: {answer}");
    }
}

/// A proxy may pass its own name on, or the console's.
#[test]
fn a_proxy_needs_a_token_and_its_name() {
    let bench = Bench::migrated();
    let hosts = ["--set", "console.hosts=[\"outbox.example\"]"];
    bench.run(&[&["console"], &hosts[..]].concat()).says(78, &["console.hosts", "console.token_file"]);
    let console = Console::serve(&[&hosts[..], &["--actions", "--set", "console.token_file=token"]].concat());
    let bearer = "Authorization: Bearer open sesame";
    let (_, page) = console.asks("GET /failures", &[bearer], "");
    let (_, rest) = page.split_once("name=\"page_token\" value=\"").expect("a form");
    let token = &rest[..64];
    assert_eq!(console.retries(&[bearer, "Origin: https://elsewhere.example"], token), (403, false));
    assert_eq!(console.retries(&[bearer, "Origin: https://outbox.example"], token), (303, true));
}

#[test]
fn a_token_opens_the_page_until_it_changes() {
    let console = Console::serve(&["--set", "console.token_file=token"]);
    let (status, answer) = console.asks("GET /", &[], "");
    assert!(status == 401 && !answer.contains("Order"), "{answer}");
    assert_eq!(console.asks("GET /", &["Authorization: Bearer wrong"], "").0, 401);
    assert_eq!(console.asks("GET /", &["Authorization: Bearer open sesame"], "").0, 200);
    let here = format!("Origin: http://{}", console.address);
    assert_eq!(console.asks("POST /login", &[&here], "token=wrong").0, 403);
    let (status, answer) = console.asks("POST /login", &[&here], "token=open+sesame");
    assert_eq!(status, 303, "{answer}");
    let cookie = answer.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Lax"), "{cookie}");
    let cookie = format!("Cookie: a=b; {}", cookie.split(';').next().unwrap());
    assert_eq!(console.asks("GET /", &[&cookie], "").0, 200);
    console.bench.write("token", "another one");
    assert_eq!(console.asks("GET /", &[&cookie], "").0, 401);
}

#[test]
fn others_reach_it_only_with_a_token() {
    let bench = Bench::migrated();
    bench.run(&["console", "--listen", "0.0.0.0:0"]).says(78, &["console.token_file"]);
    bench.run(&["run", "--set", "console.listen=0.0.0.0:0"]).says(78, &["console.token_file"]);
    bench.run(&["console", "--set", "console.lisen=off"]).says(78, &["lisen", "listen"]);
    let shown = bench.run(&["config", "show"]).good();
    assert!(shown.lines().any(|line| line.starts_with("console.listen") && line.contains("off")), "{shown}");
}

/// The unescaped text between each `start` and the next `end` in a page.
fn between(page: &str, start: &str, end: &str) -> Vec<String> {
    let entities =
        [("&#x27;", "'"), ("&#x2f;", "/"), ("&quot;", "\""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
    let unescape =
        |html: &str| entities.iter().fold(html.to_owned(), |text, (from, to)| text.replace(from, to));
    page.split(start).skip(1).map(|rest| unescape(rest.split_once(end).unwrap().0)).collect()
}

#[test]
fn commands_in_the_audit_log_can_be_pasted() {
    let console = Console::serve(&["--config", "outbox.toml"]);
    console.bench.sql("INSERT INTO outbox_queues (queue) VALUES ('undo $(echo 1)')");
    console.bench.run(&["pause", "undo $(echo 1)"]).good();
    let commands = between(&console.gets("/relays"), "<code>", "</code>");
    assert!(commands[0].contains(" --config "), "{commands:?}");
    assert_eq!(console.bench.paste(&commands[0]).good(), "undo $(echo 1) paused\n");
}

#[test]
fn the_command_link_and_button_of_a_group_select_only_that_group() {
    let console = Console::serve(&["--actions"]);
    console.bench.sql(OVERLAPPING_ERRORS);
    let page = console.gets("/failures");
    let (_, group) = page.split_once("<strong>timed out</strong>").unwrap();
    let command = &between(group, "<code>", "</code>")[0];
    assert_eq!(console.bench.paste(&format!("{command} --dry-run")).good(), "2 would be put back\n");
    let list = console.gets(&between(group, ". <a href=\"", "\"")[0]);
    assert!(list.contains("2 events found"), "{list}");
    let ask = between(&list, "href=\"", "\"").into_iter().find(|link| link.ends_with("what=retry")).unwrap();
    assert!(console.gets(&ask).contains("Retry: 2 events?"));
    let fields = between(group.split_once("</form>").unwrap().0, "name=\"", "\">");
    let body = fields.join("&").replace("\" value=\"", "=");
    assert_eq!(console.asks("POST /do", &[&format!("Origin: http://{}", console.address)], &body).0, 303);
    assert_eq!(console.bench.json(&["actions"])[0]["events"], 2);
}
