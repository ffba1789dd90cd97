//! Tests the web console's authentication, CSRF protection, escaping and actions.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::sandbox::{Running, Sandbox, wait_until};
use crate::suggestions::OVERLAPPING_ERRORS;

pub(crate) const FAILED_ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

/// Sends a request to `address`, and returns the status code and the raw response.
pub(crate) fn request(address: &str, request: &str, headers: &[&str], body: &str) -> (u16, String) {
    let host = format!("Host: {address}");
    let has_host = headers.iter().any(|header| header.starts_with("Host:"));
    let mut text = format!("{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    for header in headers.iter().copied().chain((!has_host).then_some(host.as_str())) {
        text += header;
        text += "\r\n";
    }
    if !body.is_empty() {
        text += "Content-Type: application/x-www-form-urlencoded\r\n";
    }
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all((text + "\r\n" + body).as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
}

/// Returns the field with the id of a new form.
pub(crate) fn form_id() -> String {
    format!("form_id={}", uuid::Uuid::new_v4())
}

/// A running web console.
pub(crate) struct Console {
    pub(crate) sandbox: Sandbox,
    pub(crate) address: String,
    /// The cookie that the printed link sets, unless the console has a token file.
    cookie: Option<String>,
    running: Running,
}

impl Console {
    /// Serves a database that contains one failed event.
    pub(crate) fn serve(arguments: &[&str]) -> Self {
        let sandbox = Sandbox::migrated();
        sandbox.sql(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload, headers) \
             VALUES ('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90', 'Order', '<b>7</b>', '\"><script>', '{\"secret\": \"<i>\"}', 'no headers')",
        );
        sandbox.run(&["run", "--once"]).success();
        sandbox.write("token", "open sesame\n");
        Self::start(sandbox, arguments)
    }

    pub(crate) fn start(sandbox: Sandbox, arguments: &[&str]) -> Self {
        let running = sandbox.start(&[&["console", "--listen", "127.0.0.1:0"], arguments].concat());
        let link = running.wait_for_output("http://").trim_start_matches("http://").to_owned();
        let (address, login) = link.split_at(link.find('/').unwrap_or(link.len()));
        let cookie = (!login.is_empty()).then(|| {
            let (_, response) = request(address, &format!("GET {login}"), &[], "");
            format!("Cookie: {}", between(&response, "set-cookie: ", ";")[0])
        });
        Self { sandbox, address: address.to_owned(), cookie, running }
    }

    /// Sends a request, and returns the status code and the raw response.
    pub(crate) fn request(&self, request: &str, headers: &[&str], body: &str) -> (u16, String) {
        self::request(&self.address, request, &[headers, self.cookie.as_deref().as_slice()].concat(), body)
    }

    pub(crate) fn get(&self, page: &str) -> String {
        let (status, response) = self.follow(self.request(&format!("GET {page}"), &[], ""));
        assert_eq!(status, 200, "{response}");
        response
    }

    /// Follows the redirect that gives a confirmation page its address.
    fn follow(&self, (status, response): (u16, String)) -> (u16, String) {
        match between(&response, "location: ", "\r\n").first() {
            Some(next) if next.contains("/ask?") => self.request(&format!("GET {next}"), &[], ""),
            _ => (status, response),
        }
    }

    /// Extracts the CSRF token from a form.
    fn page_token(&self) -> String {
        let page = self.get("/queue?name=default");
        let (_, rest) = page.split_once("name=\"page_token\" value=\"").expect("the page should have a form");
        rest[..64].to_owned()
    }

    /// Submits a form as a browser would, with the CSRF token and an id, unless it has one.
    pub(crate) fn submit(&self, page: &str, fields: &str) -> (u16, String) {
        let (_, form) = self.request("GET /queue?name=default", &[], "");
        let token = &between(&form, "name=\"page_token\" value=\"", "\"")[0];
        let origin = format!("Origin: http://{}", self.address);
        let body = format!("page_token={token}&{}&{fields}", form_id());
        self.follow(self.request(&format!("POST {page}"), &[&origin], &body))
    }

    /// Submits a retry, and returns the status code and whether the event was retried.
    fn retry(&self, headers: &[&str], page_token: &str) -> (u16, bool) {
        let body = format!("page_token={page_token}&{}&what=retry&id={FAILED_ID}", form_id());
        let (status, _) = self.request("POST /do", headers, &body);
        (status, self.sandbox.json(&["failed", "list"]).as_array().unwrap().is_empty())
    }
}

#[test]
fn changes_require_a_csrf_token_and_the_same_origin() {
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
        let (status, is_retried) = console.retry(headers, token);
        assert!((400..500).contains(&status) && !is_retried, "{headers:?}: {status}");
    }
    assert_eq!(console.retry(&[&here], &token), (303, true));
}

#[test]
fn a_queue_is_paused_and_resumed_on_its_page() {
    let console = Console::serve(&["--actions"]);
    for (button, what, is_paused) in [("Pause default", "pause", true), ("Resume default", "resume", false)] {
        let page = console.get("/queue?name=default");
        assert!(page.contains(button) && page.contains(&format!("outbox {what} default")), "{page}");
        assert_eq!(console.submit("/do", &format!("what={what}&queue=default")).0, 303);
        assert_eq!(console.sandbox.json(&["status"])[0]["paused"], is_paused);
    }
    assert!(!console.get("/events").contains("Pause"));
}

#[test]
fn the_console_follows_the_usable_edits_of_its_configuration() {
    let sandbox = Sandbox::migrated();
    let original = sandbox.read("outbox.toml");
    let retired = "[queues.old]\nworkers = true\n[schedules.old]\nqueue = \"default\"\ncron = \"@daily\"";
    sandbox.write("outbox.toml", &format!("{original}\n{retired}"));
    let console = Console::start(sandbox, &[]);
    let statuses =
        || ["queue", "schedule"].map(|page| console.request(&format!("GET /{page}?name=old"), &[], "").0);
    let edit = |text: &str| {
        console.sandbox.write("edited", text);
        std::fs::rename(console.sandbox.path("edited"), console.sandbox.path("outbox.toml")).unwrap();
    };
    for (text, warning) in
        [("[queues", "cannot reload"), ("store.url = \"sqlite://other.db\"", "[store] has changed")]
    {
        edit(text);
        console.running.wait_for_log(warning);
        assert_eq!(statuses(), [200, 200]);
    }
    edit(&original);
    wait_until("the queue and the schedule are gone", || statuses() == [404, 404]);
}

#[test]
fn undo_reports_skipped_events() {
    let console = Console::serve(&["--actions"]);
    let undo = |no: u32| console.submit("/do", &format!("what=undo&action={no}"));
    console.sandbox.enqueue("1");
    console.sandbox.enqueue("2");
    for command in ["cancel --all", "failed restore --key Order/1", "cancel --all"] {
        console.sandbox.run(&command.split(' ').collect::<Vec<_>>()).success();
    }
    // Undo action 1 twice. The first undo restores Order/2. Both undos skip Order/1, because action 3
    // cancelled that event again.
    for title in ["Partly undid action 1: restored 1 event.", "Action 1 was not undone."] {
        let page = console.get(&between(&undo(1).1, "location: ", "\r\n")[0]);
        assert!(page.contains(title) && page.contains("Skipped 1 of "), "{page}");
    }
    let (status, response) = undo(3);
    assert_eq!(status, 303, "{response}");
    let page = console.get(&between(&response, "location: ", "\r\n")[0]);
    assert!(page.contains("Undid action 3: restored 1 event."), "{page}");
}

#[test]
fn a_read_only_console_shows_commands_instead_of_buttons() {
    let console = Console::serve(&[]);
    let page = console.get("/failures");
    assert!(
        !page.contains("/do\"") && page.contains("outbox failed retry") && page.contains("is read-only"),
        "{page}"
    );
    let question = console.get("/ask?what=retry&all=yes");
    assert!(!question.contains("/do\"") && question.contains(">Back<"), "{question}");
    let here = format!("Origin: http://{}", console.address);
    assert_eq!(console.retry(&[&here], "0000"), (403, false));
}

#[test]
fn event_data_is_escaped() {
    let console = Console::serve(&["--actions"]);
    for page in [
        "/",
        "/failures",
        "/relays",
        "/queue?name=default",
        "/events",
        "/events?type=%22%3E%3Cscript%3E",
        &format!("/event/{FAILED_ID}"),
    ] {
        let text = console.get(page);
        assert!(
            !text.contains("\"><script>") && !text.contains("<b>7</b>") && !text.contains("<i>\""),
            "{page}: {text}"
        );
        assert!(text.contains("content-security-policy: default-src 'none'"), "{text}");
    }
    assert!(console.get(&format!("/event/{FAILED_ID}")).contains("&quot;secret&quot;"));
    let hidden = Console::serve(&["--set", "console.payloads=false"]);
    let text = hidden.get(&format!("/event/{FAILED_ID}"));
    assert!(!text.contains("no headers") && text.contains("Invalid headers"), "{text}");
    hidden.sandbox.sql("UPDATE outbox_tasks SET headers = '{\"authorization\": \"hunter2\"}'");
    let text = hidden.get(&format!("/event/{FAILED_ID}"));
    assert!(!text.contains("hunter2") && text.contains("authorization"), "{text}");
    assert!(!text.contains("secret") && text.contains("Hidden by console.payloads = false"), "{text}");
}

#[test]
fn only_the_printed_link_signs_in_without_a_token_file() {
    let console = Console::serve(&[]);
    assert!(console.get("/events").contains("Order"));
    for (page, expected) in [("/events", 401), ("/login?token=", 403), ("/login?token=wrong", 403)] {
        let (status, response) = request(&console.address, &format!("GET {page}"), &[], "");
        assert!(status == expected && response.contains("Open the link"), "{page}: {response}");
        assert!(!response.contains("Order") && !response.contains("set-cookie"), "{response}");
    }
}

/// A proxy may rewrite the `Host` header, so `Origin` is also compared with `console.hosts`.
#[test]
fn proxy_access_requires_a_token_and_an_allowed_host() {
    let sandbox = Sandbox::migrated();
    let hosts = ["--set", "console.hosts=[\"outbox.example\"]"];
    sandbox
        .run(&[&["console"], &hosts[..]].concat())
        .assert_error(78, &["console.hosts", "console.token_file"]);
    let console = Console::serve(&[&hosts[..], &["--actions", "--set", "console.token_file=token"]].concat());
    let bearer = "Authorization: Bearer open sesame";
    let (_, page) = console.request("GET /queue?name=default", &[bearer], "");
    let (_, rest) = page.split_once("name=\"page_token\" value=\"").expect("the page should have a form");
    let token = &rest[..64];
    assert_eq!(console.retry(&[bearer, "Origin: https://elsewhere.example"], token), (403, false));
    assert_eq!(console.retry(&[bearer, "Origin: https://outbox.example"], token), (303, true));
}

#[test]
fn a_token_grants_access_until_it_is_rotated() {
    let console = Console::serve(&["--set", "console.token_file=token"]);
    let (status, response) = console.request("GET /", &[], "");
    assert!(status == 401 && !response.contains("Order"), "{response}");
    assert_eq!(console.request("GET /", &["Authorization: Bearer wrong"], "").0, 401);
    assert_eq!(console.request("GET /", &["Authorization: Bearer open sesame"], "").0, 200);
    assert!(!console.request("GET /login?token=open+sesame", &[], "").1.contains("set-cookie"));
    let here = format!("Origin: http://{}", console.address);
    assert_eq!(console.request("POST /login", &[&here], "token=wrong").0, 403);
    for (next, location) in
        [("/relays", "/relays"), ("//other.test", "/"), ("/%09/other.test", "/"), ("/%0A", "/")]
    {
        let (_, response) =
            console.request("POST /login", &[&here], &format!("token=open+sesame&next={next}"));
        assert!(response.lines().any(|line| line == format!("location: {location}")), "{response}");
    }
    let (status, response) = console.request("POST /login", &[&here], "token=open+sesame");
    assert_eq!(status, 303, "{response}");
    let cookie = response
        .lines()
        .find_map(|line| line.strip_prefix("set-cookie: "))
        .expect("signing in should set a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Lax"), "{cookie}");
    let cookie = format!("Cookie: a=b; {}", cookie.split(';').next().unwrap());
    for invalid in ["Cookie: outbox_console=", "Cookie: outbox_console", &format!("{cookie}0")] {
        assert_eq!(console.request("GET /", &[invalid], "").0, 401, "{invalid}");
    }
    assert_eq!(console.request("GET /", &[&cookie], "").0, 200);
    console.sandbox.write("token", "another one");
    assert_eq!(console.request("GET /", &[&cookie], "").0, 401);
}

#[test]
fn a_relay_or_a_non_loopback_address_requires_a_token_file() {
    let sandbox = Sandbox::migrated();
    sandbox.run(&["console", "--listen", "0.0.0.0:0"]).assert_error(78, &["console.token_file"]);
    for command in [&["run"][..], &["migrate", "up", "--check-config"]] {
        sandbox
            .run(&[command, &["--set", "console.listen=127.0.0.1:0"]].concat())
            .assert_error(78, &["console.token_file", "openssl rand"]);
    }
    sandbox.run(&["console", "--set", "console.lisen=off"]).assert_error(78, &["lisen", "listen"]);
    let shown = sandbox.run(&["config", "show"]).success();
    assert!(shown.lines().any(|line| line.starts_with("console.listen") && line.contains("off")), "{shown}");
}

/// Returns the unescaped text between each `start` and the next `end` in a page.
pub(crate) fn between(page: &str, start: &str, end: &str) -> Vec<String> {
    let entities =
        [("&#x27;", "'"), ("&#x2f;", "/"), ("&quot;", "\""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
    let unescape =
        |html: &str| entities.iter().fold(html.to_owned(), |text, (from, to)| text.replace(from, to));
    page.split(start).skip(1).map(|rest| unescape(rest.split_once(end).unwrap().0)).collect()
}

#[test]
fn commands_in_the_audit_log_can_be_pasted() {
    let console = Console::serve(&["--config", "outbox.toml"]);
    console.sandbox.sql("INSERT INTO outbox_queues (queue) VALUES ('undo $(echo 1)')");
    console.sandbox.run(&["pause", "undo $(echo 1)"]).success();
    let commands = between(&console.get("/audit"), "<code>", "</code>");
    assert!(commands[0].contains(" --config "), "{commands:?}");
    assert_eq!(console.sandbox.paste(&commands[0]).success(), "undo $(echo 1) paused\n");
}

#[test]
fn the_command_link_and_button_of_a_group_select_only_that_group() {
    let console = Console::serve(&["--actions"]);
    console.sandbox.sql(OVERLAPPING_ERRORS);
    let page = console.get("/failures");
    let (_, group) = page.split_once("<strong>timed out</strong>").unwrap();
    let question = console.get(&between(group, "<a class=\"btn\" href=\"", "\"")[0]);
    let command = &between(&question, "<span class=\"cmd\"><code>", "</code>")[0];
    assert_eq!(console.sandbox.paste(&format!("{command} --dry-run")).success(), "Would retry 2 events\n");
    let list = console.get(&between(group, ". <a href=\"", "\"")[0]);
    assert!(list.contains("2 events found"), "{list}");
    let ask = between(&list, "href=\"", "\"").into_iter().find(|link| link.ends_with("what=retry")).unwrap();
    assert!(console.get(&ask).contains("Retry 2 events?"));
    let fields = between(&question, "type=\"hidden\" name=\"", "\">");
    let body = fields.join("&").replace("\" value=\"", "=");
    assert_eq!(console.request("POST /do", &[&format!("Origin: http://{}", console.address)], &body).0, 303);
    assert_eq!(console.sandbox.json(&["actions"])[0]["events"], 2);
}
