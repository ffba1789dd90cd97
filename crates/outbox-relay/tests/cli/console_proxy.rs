//! Tests the web console behind a reverse proxy: sub-paths, replicas, sign-in errors and user names.

use std::thread;
use std::time::{Duration, Instant};

use crate::console::{Console, FAILED_ID, between, form_id, request};
use crate::sandbox::Sandbox;

const PROXIED: [&str; 5] =
    ["--actions", "--set", "console.token_file=token", "--set", "console.hosts=[\"ops.example\"]"];
const ORIGIN: &str = "Origin: https://ops.example";
const PREFIX: &str = "X-Forwarded-Prefix: /outbox";

fn header(response: &str, name: &str) -> String {
    between(response, &format!("\r\n{name}: "), "\r\n").concat()
}

/// Signs in, and returns the `Cookie` header of the session.
fn sign_in(console: &Console) -> String {
    let (_, response) = console.request("POST /login", &[ORIGIN], "token=open+sesame");
    format!("Cookie: {}", header(&response, "set-cookie").split(';').next().unwrap())
}

#[test]
fn links_and_redirects_stay_under_the_sub_path() {
    let stripped = (Console::serve(&["--actions"]), "", &[PREFIX][..]);
    let configured =
        (Console::serve(&["--actions", "--set", "console.base_path=/outbox/"]), "/outbox", &[][..]);
    for (console, base, headers) in [stripped, configured] {
        console.sandbox.enqueue("1");
        console.sandbox.run(&["cancel", "--all"]).success();
        let event = format!("/event/{FAILED_ID}");
        for page in [
            "/",
            "/failures",
            "/relays",
            "/jobs",
            "/queue?name=default",
            "/backlog?queue=default",
            "/events?queue=default",
            "/audit?before=9",
            "/done/1",
            &format!("/ask?what=retry&all=yes&{}", form_id()),
            &format!("/ask?what=replay&all=yes&{}", form_id()),
            &event,
        ] {
            let (status, text) = console.request(&format!("GET {base}{page}"), headers, "");
            assert_eq!(status, 200, "{page}: {text}");
            for link in
                [" href=\"", " src=\"", " action=\""].iter().flat_map(|start| between(&text, start, "\""))
            {
                assert!(
                    link.is_empty() || link.starts_with('#') || link.starts_with("/outbox/"),
                    "{page}: {link}"
                );
            }
        }
        let (_, response) = console.request(&format!("GET {base}/events?q={FAILED_ID}"), headers, "");
        assert_eq!(header(&response, "location"), format!("/outbox{event}"));
        assert_eq!(console.request(&format!("GET {base}/style.css"), headers, "").0, 200);
    }
}

#[test]
fn an_unsafe_prefix_is_ignored() {
    let console = Console::serve(&[]);
    for prefix in ["//other.test", "https://other.test", "/\"><b>", "/a;b"] {
        let (_, response) = console.request("GET /login", &[&format!("X-Forwarded-Prefix: {prefix}")], "");
        assert_eq!(header(&response, "location"), "/", "{prefix}");
    }
}

#[test]
fn replicas_share_sessions_and_csrf_tokens() {
    let (first, second) = (Console::serve(&PROXIED), Console::serve(&PROXIED));
    let cookie = sign_in(&first);
    let (_, page) = first.request("GET /queue?name=default", &[&cookie], "");
    let token = &between(&page, "name=\"page_token\" value=\"", "\"")[0];
    let body = format!("page_token={token}&{}&what=retry&id={FAILED_ID}", form_id());
    assert_eq!(second.request("POST /do", &[&cookie, ORIGIN], &body).0, 303);
    second.sandbox.write("token", "rotated");
    let (status, page) = second.request("POST /do", &[&cookie, ORIGIN], &body);
    assert!(status == 401 && page.contains("Your action did not run."), "{page}");
    assert!(between(&page, "name=\"next\" value=\"", "\"")[0].starts_with("/ask?form_id="), "{page}");
}

#[test]
fn consoles_with_different_tokens_keep_their_own_sessions_on_one_host() {
    let (first, second) = (Console::serve(&PROXIED), Console::serve(&PROXIED));
    second.sandbox.write("token", "other");
    let own = sign_in(&first);
    let (status, response) = second.request("GET /", &[&own], "");
    assert!(status == 401 && !response.contains("set-cookie"), "{response}");
    let (_, response) = second.request("POST /login", &[ORIGIN, &own], "token=other");
    let other = between(&response, "set-cookie: ", ";").concat();
    let (both, name) = (format!("{own}; {other}"), other.split('=').next().unwrap());
    assert!(!own.contains(name), "{both}");
    assert_eq!([&first, &second].map(|console| console.request("GET /", &[&both], "").0), [200, 200]);
    let (_, response) = second.request("POST /logout", &[ORIGIN, &both], "");
    assert_eq!(header(&response, "set-cookie"), format!("{name}=; Path=/; Max-Age=0"));
}

#[test]
fn the_cookie_is_limited_to_the_sub_path_and_to_tls() {
    let console = Console::serve(&PROXIED);
    let (_, response) = console.request("POST /login", &[ORIGIN, PREFIX], "token=open+sesame&next=/relays");
    let cookie = header(&response, "set-cookie");
    assert!(cookie.contains("; Secure") && cookie.contains("; Path=/outbox/;"), "{cookie}");
    assert_eq!(header(&response, "location"), "/outbox/relays");
    let (_, response) = console.request("POST /login", &["Origin: http://ops.example"], "token=open+sesame");
    assert!(!header(&response, "set-cookie").contains("Secure"), "{response}");
}

#[test]
fn a_missing_port_in_hosts_is_not_reported_as_a_wrong_token() {
    let console = Console::serve(&PROXIED);
    let (status, page) =
        console.request("POST /login", &["Origin: https://ops.example:8443"], "token=open+sesame");
    let error = between(&page, "role=\"alert\">", "</p>").concat();
    assert!(status == 403 && error.contains("add \"ops.example:8443\" to console.hosts"), "{page}");
}

#[test]
fn invalid_settings_stop_the_console_at_startup() {
    let sandbox = Sandbox::migrated();
    sandbox.write("empty", "\n");
    for (setting, cause) in [
        ("token_file=missing", "cannot be read"),
        ("token_file=empty", "is empty"),
        ("base_path=outbox", "start it with a slash"),
        ("user_header=X User", "not a valid header name"),
    ] {
        for command in ["console", "run"] {
            let setting = format!("console.{setting}");
            let arguments = [
                command,
                "--set=console.listen=127.0.0.1:0",
                "--set=console.token_file=token",
                "--set",
                &setting,
            ];
            sandbox.run(&arguments).assert_error(78, &[setting.split('=').next().unwrap(), cause]);
        }
    }
}

/// A client can guess the token in the sign-in form, as a bearer token, or by signing a cookie with it.
#[test]
fn parallel_guesses_are_throttled_but_sessions_keep_working() {
    let console = Console::serve(&PROXIED);
    let (cookie, address) = (sign_in(&console), console.address.as_str());
    let started = Instant::now();
    let statuses: Vec<u16> = thread::scope(|scope| {
        let guess = |index: u32| match index % 3 {
            0 => request(address, "POST /login", &[ORIGIN], "token=wrong"),
            1 => request(address, "GET /", &["Authorization: Bearer wrong"], ""),
            _ => request(address, "GET /", &["Cookie: outbox_console=99999999999.0.0"], ""),
        };
        let guesses: Vec<_> = (0..60).map(|index| scope.spawn(move || guess(index).0)).collect();
        thread::sleep(Duration::from_millis(200));
        assert_eq!(console.request("GET /", &[&cookie], "").0, 200);
        guesses.into_iter().map(|guess| guess.join().unwrap()).collect()
    });
    let checked = statuses.iter().filter(|status| **status != 429).count() as u128;
    assert!(checked < 30 && checked <= 1 + started.elapsed().as_millis() / 500, "{statuses:?}");
    // The correct token waits like a wrong one, so a fast response does not reveal it.
    let started = Instant::now();
    assert_eq!(console.request("GET /", &["Authorization: Bearer wrong"], "").0, 401);
    assert_eq!(console.request("GET /", &["Authorization: Bearer open sesame"], "").0, 200);
    assert!(started.elapsed() >= Duration::from_millis(500));
}

#[test]
fn the_user_header_is_trusted_only_if_it_is_configured() {
    for (arguments, expected) in [
        (&["--actions", "--set", "console.user_header=X-Forwarded-User"][..], "<b>zoë</b> (console)"),
        (&["--actions"], "console of "),
    ] {
        let console = Console::serve(arguments);
        let token = &between(&console.get("/queue?name=default"), "name=\"page_token\" value=\"", "\"")[0];
        let origin = format!("Origin: http://{}", console.address);
        let headers = [&origin, "X-Forwarded-User: from the client", "X-Forwarded-User: <b>zoë</b>"];
        let body = format!("page_token={token}&{}&what=retry&id={FAILED_ID}", form_id());
        assert_eq!(console.request("POST /do", &headers, &body).0, 303);
        let who = console.sandbox.json(&["actions"])[0]["who"].clone();
        assert!(who.as_str().unwrap().starts_with(expected), "{who}");
        assert!(!console.get("/audit").contains("<b>zoë"));
    }
}

#[test]
fn an_unknown_url_gets_a_page() {
    let console = Console::serve(&[]);
    for (page, title) in
        [("/nowhere", "Page not found."), ("/done/x", "Page not found."), ("/done/7", "Action not found.")]
    {
        let (status, text) = console.request(&format!("GET {page}"), &[], "");
        assert!(status == 404 && text.contains(title), "{text}");
    }
    let (status, text) = Console::serve(&PROXIED).request("GET /nowhere", &[], "");
    assert!(status == 404 && !text.contains("page_token") && !text.contains("--set"), "{text}");
}
