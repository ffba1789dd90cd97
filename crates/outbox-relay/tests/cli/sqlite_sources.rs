//! Tests the commands that set up a SQLite source.

use std::fs;

use crate::sandbox::Sandbox;

const INSERT: &str = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1')";

#[test]
fn the_printed_script_creates_a_tenant_and_can_be_repeated() {
    let sandbox = Sandbox::new();
    sandbox.run(&["init", "--database", "sqlite://data/*.db"]).success();
    let config: toml::Table = sandbox.read("outbox.toml").parse().unwrap();
    assert_eq!(config["source"]["url"].as_str(), Some("sqlite://data/*.db"));
    assert_eq!(config["store"]["url"].as_str(), Some("sqlite://outbox.db"));
    fs::create_dir(sandbox.path("data")).unwrap();
    sandbox.run(&["migrate", "up"]).success();

    let apply = "outbox migrate sql --source | PATH=/usr/bin:/bin sqlite3 -bail data/acme.db";
    sandbox.paste(apply).success();
    sandbox.sql_in("data/acme.db", INSERT);
    sandbox.paste(apply).success();
    assert!(sandbox.run(&["migrate", "up"]).success().contains("0 migrated, 0 failed"));
    sandbox.run(&["run", "--once", "--set", "http.listen=off"]).success();
    assert_eq!(
        sandbox.delivered().iter().map(|event| &event["aggregate_id"]).collect::<Vec<_>>(),
        ["acme/1"]
    );
}

#[test]
fn an_invalid_url_is_a_configuration_error() {
    let sandbox = Sandbox::migrated();
    for url in ["sqlite://", "sqlite::memory:", "sqlite://*_*.db", "sqlite://*/app.db", "sqlite://outbox.db"]
    {
        sandbox
            .run(&["migrate", "up", "--set", &format!("source.url={url}")])
            .assert_error(78, &["source.url"]);
    }
}

#[test]
fn a_store_and_a_source_are_not_migrated_into_each_other() {
    let sandbox = Sandbox::migrated();
    sandbox.write("app.db", "");
    sandbox.run(&["migrate", "up", "--set", "source.url=sqlite://app.db"]).success();
    sandbox.sql_in("app.db", INSERT);
    let dump =
        || sandbox.paste("PATH=/usr/bin:/bin; sqlite3 app.db .dump; sqlite3 outbox.db .dump").success();
    let expected = dump();
    let swapped = ["--set", "store.url=sqlite://new.db", "--set", "source.url=sqlite://outbox.db"];
    for (settings, cause) in
        [(&swapped[..], "store"), (&["--set", "store.url=sqlite://app.db"], "outbox_tasks")]
    {
        let outcome = sandbox.run(&[&["migrate", "up"], settings].concat());
        assert!(outcome.code == 1 && outcome.stderr.contains(cause), "{outcome:?}");
        assert_eq!(dump(), expected);
    }
}
