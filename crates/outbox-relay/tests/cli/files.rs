//! Tests file encodings, size limits, path expansion and quoting in user input.

use std::fs::{self, File};

use crate::sandbox::Sandbox;

const CONFIG: i32 = 78;
const RUNTIME: i32 = 1;

/// Encodes text as plain UTF-8, and as UTF-8, UTF-16LE and UTF-16BE with a byte-order mark.
fn encodings(text: &str) -> [Vec<u8>; 4] {
    let utf16 = |bytes: fn(u16) -> [u8; 2]| {
        std::iter::once(0xFEFF).chain(text.encode_utf16()).flat_map(bytes).collect()
    };
    [
        text.into(),
        [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ]
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect()
}

const EVENT: [&str; 7] =
    ["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1", "--payload", "@event.json"];

#[test]
fn configuration_files_can_be_utf8_or_utf16() {
    let sandbox = Sandbox::migrated();
    let text = fs::read_to_string(sandbox.path("outbox.toml")).unwrap().replace('\n', "\r\n")
        + "relay.name = \"Büro\"\r\n";
    let text = text.replace("[sinks.out]\r\ntype", "sinks.out.type").replace("path =", "sinks.out.path =");
    for bytes in encodings(&text) {
        fs::write(sandbox.path("outbox.toml"), bytes).unwrap();
        assert!(sandbox.run(&["config", "show"]).success().contains("Büro"));
        let check = sandbox.run(&["check"]);
        assert_eq!((check.code, check.stderr.as_str()), (0, ""), "{check:?}");
    }
    fs::write(sandbox.path("outbox.toml"), latin1(&text)).unwrap();
    sandbox
        .run(&["check"])
        .assert_error(78, &["outbox.toml line 5 is not valid UTF-8", "save the file as UTF-8"]);
}

#[test]
fn json_payloads_are_converted_to_utf8_without_reformatting() {
    let sandbox = Sandbox::migrated();
    let json = "{ \"name\" :\"Bücher\",\"n\": 1.50 }";
    for bytes in encodings(json) {
        fs::write(sandbox.path("event.json"), bytes).unwrap();
        sandbox.run(&EVENT).success();
    }
    fs::write(sandbox.path("event.json"), latin1(json)).unwrap();
    sandbox.run(&EVENT).assert_error(RUNTIME, &["not valid UTF-8 (line 1)", "charset=windows-1252"]);
    sandbox
        .run(&[&EVENT[..], &["--content-type", "application/json; charset=ISO-8859-1"]].concat())
        .success();
    sandbox.run(&["run", "--once"]).success();
    let delivered = fs::read_to_string(sandbox.path("events.jsonl")).unwrap();
    assert_eq!(delivered.matches(json).count(), 5, "{delivered}");
    assert!(!delivered.contains("8859"), "{delivered}");
}

#[test]
fn non_json_payloads_are_sent_unchanged() {
    let sandbox = Sandbox::migrated();
    fs::write(sandbox.path("event.json"), b"\xEF\xBB\xBF\xFC").unwrap();
    sandbox.run(&[&EVENT[..], &["--content-type", "text/plain"]].concat()).success();
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.delivered()[0]["payload_base64"], "77u//A==");
}

#[test]
fn oversized_files_are_rejected() {
    let sandbox = Sandbox::migrated();
    File::create(sandbox.path("event.json")).unwrap().set_len(1 << 40).unwrap();
    sandbox.run(&EVENT).assert_error(RUNTIME, &["event.json", "at most 16 MiB"]);
    sandbox
        .run(&["--config", "event.json", "status"])
        .assert_error(CONFIG, &["event.json", "the input is larger than 16.0 MiB"]);
    sandbox
        .run(&["--set", "store.url_file=event.json", "status"])
        .assert_error(CONFIG, &["store.url_file", "the file is larger than 1.0 MiB"]);
}

#[test]
fn a_tilde_is_the_home_directory_in_flags_and_settings() {
    let sandbox = Sandbox::new();
    let home = sandbox.path("home");
    fs::create_dir(&home).unwrap();
    fs::write(home.join("url"), "\u{feff}sqlite://~/shop.db\r\n").unwrap();
    fs::write(home.join("event.json"), "[1]").unwrap();
    fs::write(
        home.join("my.toml"),
        "store.url_file = \"~/url\"\nhttp.listen = \"off\"\nqueues.default.sink = \"out\"\n\
         [sinks.out]\ntype = \"file\"\npath = \"~/events.jsonl\"\n",
    )
    .unwrap();
    let environment = [("HOME", home.to_str().unwrap()), ("OUTBOX_CONFIG", "~/my.toml")];
    sandbox.run_with(&["migrate", "up"], &environment).success();
    let event = [&EVENT[..6], &["@~/event.json"]].concat();
    sandbox.run_with(&event, &environment).success();
    sandbox.run_with(&["run", "--once"], &environment).success();
    assert!(home.join("shop.db").exists());
    assert!(fs::read_to_string(home.join("events.jsonl")).unwrap().contains("[1]"));
}

#[test]
fn set_accepts_toml_quotes() {
    let sandbox = Sandbox::new();
    let set = |assignment: &str| sandbox.run(&["config", "show", "--set", assignment]);
    assert!(set("queues.default.keep_for=\"90m\"").success().contains("1h 30m"));
    let error = set("queues.default.keep_for=often").error(CONFIG);
    assert!(error.contains("a duration, such as 20s") && !error.contains("in quotes"), "{error}");
}

#[test]
fn passwords_with_special_characters_are_redacted() {
    let sandbox = Sandbox::new();
    for url in [
        "postgres://u:hun#ter2@h/db",
        "postgres://u:1/hunter2@h/db",
        "postgres:/u:hunter2@h/db",
        "host=h password=hunter2",
    ] {
        let set = format!("store.url={url}");
        for command in
            [&["config", "show"][..], &["migrate", "status", "--set", "store.sqlite.checkpoint=off"]]
        {
            let outcome = sandbox.run(&[command, &["--set", set.as_str()]].concat());
            assert!(!format!("{outcome:?}").contains("ter2"), "{outcome:?}");
        }
    }
    let refused = sandbox.run(&["status", "--set", "store.url=postgres://u:1/hunter2@h/db"]);
    refused.assert_error(CONFIG, &["store.url", "write %2F for /"]);
}
