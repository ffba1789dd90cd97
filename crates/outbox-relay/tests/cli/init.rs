//! Tests `outbox init`, and the first steps that it suggests.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use outbox_sinks::SinkSpec;

use crate::sandbox::Sandbox;

/// Reads `store.url` from the file as it was written.
fn written_url(sandbox: &Sandbox) -> String {
    let config: toml::Table = sandbox.read("outbox.toml").parse().unwrap();
    config["store"]["url"].as_str().unwrap().to_owned()
}

#[test]
fn the_suggested_steps_deliver_an_event() {
    for arguments in [&["init"][..], &["init", "--config", "my relay.toml"]] {
        let sandbox = Sandbox::new();
        let output = sandbox.run(arguments).success();
        for step in output.lines().filter(|line| line.starts_with("  outbox ")) {
            assert!(!sandbox.path("events.jsonl").exists(), "only `run` may create the sink's file: {step}");
            sandbox.paste(&format!("{step} --set http.listen=off")).success();
        }
        assert_eq!(sandbox.delivered()[0]["payload"]["total"], 42);
        assert_eq!(sandbox.path("outbox.toml").exists(), arguments.len() == 1);
    }
}

#[test]
fn the_file_is_valid_for_every_sink_type() {
    for kind in SinkSpec::TYPES.iter().filter(|kind| **kind != "scripted") {
        let sandbox = Sandbox::new();
        sandbox.run(&["init", "--sink", kind]).success();
        let written = sandbox.read("outbox.toml");
        assert!(written.contains(&format!("type = \"{kind}\"")), "{written}");
        sandbox.write("secret", "whsec_c2VjcmV0");
        let uncommented = ["create", "exchange", "allow_", "signing_"]
            .iter()
            .fold(written.clone(), |text, option| {
                text.replace(&format!("\n# {option}"), &format!("\n{option}"))
            })
            .replace("/run/secrets/webhook", "secret");
        for text in [written, uncommented] {
            sandbox.write("outbox.toml", &text);
            // This command validates the whole configuration, and contacts no sink.
            let outcome = sandbox.run(&["migrate", "sql"]);
            let warning = outcome.stderr.lines().find(|line| !line.starts_with("SQL dialect: sqlite."));
            assert_eq!((outcome.code, warning), (0, None), "{text}");
        }
    }
}

#[test]
fn the_url_is_written_unchanged() {
    for url in [r#"sqlite://a"b\c'd.db"#, "sqlite://bücher.db", "postgres://relay@db.invalid/shop"] {
        let sandbox = Sandbox::new();
        let output = sandbox.run(&["init", "--database", url]).success();
        assert_eq!(written_url(&sandbox), url);
        assert!(!output.contains("password"), "{output}");
        sandbox.run(&["migrate", "sql"]).success();
    }
}

#[test]
fn a_password_is_not_printed_and_only_the_owner_can_read_it() {
    for url in [
        "postgres://relay:hunter2@db.invalid/shop",
        "postgres://db.invalid/shop?password=hunter2",
        "postgres://db.invalid/shop?pass%77ord=hunter2",
    ] {
        let sandbox = Sandbox::new();
        let outcome = sandbox.run(&["init", "--database", url]);
        assert!(outcome.code == 0 && !format!("{outcome:?}").contains("hunter2"), "{outcome:?}");
        assert_eq!(written_url(&sandbox), url);
        assert_eq!(fs::metadata(sandbox.path("outbox.toml")).unwrap().permissions().mode() & 0o077, 0);
    }
}

#[test]
fn invalid_arguments_write_nothing() {
    let sandbox = Sandbox::new();
    for (arguments, code) in [
        (["--database", ""], 78),
        (["--database", "oracle://relay:hunter2@db.invalid/shop"], 78),
        (["--database", "mysql://relay:hunter2@db.invalid/shop?sslaccept=strict"], 78),
        (["--database", "postgres://relay:hunter2@db.invalid:port/shop"], 78),
        (["--database", "sqlite::memory:"], 78),
        (["--set", "store.url=sqlite://other.db"], 78),
        (["--sink", "kafak"], 2),
        (["--config", "missing/outbox.toml"], 1),
    ] {
        let outcome = sandbox.run(&[&["init"], &arguments[..]].concat());
        assert!(outcome.code == code && !format!("{outcome:?}").contains("hunter2"), "{outcome:?}");
        assert_eq!(fs::read_dir(sandbox.directory.path()).unwrap().count(), 0, "{arguments:?}");
    }
}

#[test]
fn an_existing_file_is_never_overwritten() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", "not TOML");
    sandbox.run(&["init"]).assert_error(1, &["outbox.toml already exists"]);
    assert_eq!(sandbox.read("outbox.toml"), "not TOML");
    symlink("target.toml", sandbox.path("link.toml")).unwrap();
    sandbox.run(&["init", "--config", "link.toml"]).assert_error(1, &["link.toml already exists"]);
    assert!(!sandbox.path("target.toml").exists());
}

#[test]
fn a_database_in_the_environment_causes_a_warning() {
    for name in ["DATABASE_URL", "OUTBOX_STORE_URL", "OUTBOX_STORE__URL"] {
        let outcome =
            Sandbox::new().run_with(&["init"], &[(name, "postgres://relay:hunter2@db.invalid/shop")]);
        assert!(outcome.stderr.contains(&format!("warning: {name} is set")), "{outcome:?}");
        assert!(outcome.code == 0 && !format!("{outcome:?}").contains("hunter2"), "{outcome:?}");
    }
}
