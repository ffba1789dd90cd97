//! Tests that invalid settings for fan-out and endpoints exit with 78, and name their key.

use std::fs;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::process::Relay;
use tempfile::TempDir;

use super::ENDPOINTS_CONFIG;
use super::receiver::TOKEN;

/// Runs a relay whose database does not exist, so that even a valid configuration sends nothing.
fn check_rejected(config: &str, words: &[&str]) -> Result<()> {
    let directory = TempDir::new()?;
    let [file, log, database] = ["outbox.toml", "log", "outbox.db"].map(|name| directory.path().join(name));
    fs::write(&file, format!("store.url = \"sqlite://{}\"\n{config}", database.display()))?;
    let mut relay = Relay::start(&file, &["run", "--once"], &log)?;
    let (code, output) = (relay.wait(HANG_TIMEOUT)?.code(), relay.log());
    let is_explained = words.iter().all(|word| output.contains(word)) && !output.contains(TOKEN);
    ensure!(code == Some(78) && is_explained, "{config}\nexpected {words:?}, but got {code:?}: {output}");
    Ok(())
}

#[test]
fn an_invalid_fan_out_is_rejected() -> Result<()> {
    let others = "sinks.out.type = \"null\"\nqueues.mail.sink = \"out\"\nqueues.nested.fan_out.mail = true\n\
                  queues.deleting = { workers = true, published = \"delete\" }\n";
    for (table, words) in [
        ("sink = \"out\"\nfan_out.mail = true", ["queues.default.sink", "`fan_out`"]),
        ("destination = \"a\"\nfan_out.mail = true", ["queues.default.destination", "`fan_out`"]),
        ("workers = true\nfan_out.mail = true", ["queues.default.fan_out", "job queue"]),
        ("sink = \"out\"\non_unmatched = \"drop\"", ["queues.default.on_unmatched", "`fan_out`"]),
        ("fan_out = {}", ["queues.default.fan_out", "no targets"]),
        ("fan_out.mail = 'event_type = \"Paid\"'", ["queues.default.fan_out.mail", "is invalid"]),
        ("fan_out.mail = 'event_type == \"Paid\" && false'", ["is invalid", "with `and` or `or`"]),
        ("fan_out.mail = 'event_type == \"Paid\" }} x'", ["is invalid", "without {{ }}"]),
        ("fan_out.mail = 'seq > 1) }} x'", ["is invalid", "without {{ }}"]),
        ("fan_out.mail = 'headers.cents > 5'", ["`headers.cents > 5`", "`| int`"]),
        ("fan_out.mail = 'headers[\"x-test\"] == true'", ["compares text", "in quotes"]),
        ("fan_out.mail = 'aggregate_id in [1, 2]'", ["compares text", "in quotes"]),
        ("fan_out.mail = ''", ["queues.default.fan_out.mail", "is invalid"]),
        ("fan_out.mail = 'event_typ == \"Paid\"'", ["queues.default.fan_out.mail", "mean `event_type`"]),
        ("fan_out.mail = 'event_type is paid'", ["queues.default.fan_out.mail", "unknown test"]),
        ("fan_out.mail = 1", ["queues.default.fan_out.mail", "expression in quotes"]),
        ("fan_out.mial = true", ["queues.default.fan_out.mial", "mean \"mail\""]),
        ("fan_out.nested = true", ["queues.default.fan_out.nested", "cannot have `fan_out`"]),
        ("fan_out.default = true", ["queues.default.fan_out.default", "cannot have `fan_out`"]),
        ("fan_out.deleting = true", ["queues.default.fan_out.deleting", "published = \"delete\""]),
    ] {
        check_rejected(&format!("{others}[queues.default]\n{table}\n"), &words)?;
    }
    Ok(())
}

#[test]
fn an_invalid_sink_for_endpoints_is_rejected() -> Result<()> {
    for (option, value) in [
        ("url", format!("'http://127.0.0.1/{TOKEN}'")),
        ("signing_secret", format!("'{TOKEN}'")),
        ("bearer_token", format!("'{TOKEN}'")),
        ("username", "'shop'".to_owned()),
        ("password", format!("'{TOKEN}'")),
        ("headers", format!("{{ x-key = '{TOKEN}' }}")),
        ("cert_file", "'client.pem'".to_owned()),
        ("key_file", "'client.key'".to_owned()),
        ("envelope", "'cloudevents-binary'".to_owned()),
    ] {
        let words = [&format!("sinks.customers.{option}"), "`endpoints = true`"];
        check_rejected(&format!("{ENDPOINTS_CONFIG}{option} = {value}\n"), &words)?;
    }
    for (setting, words) in [
        (&*format!("proxy = 'http://shop:{TOKEN}@127.0.0.1'"), ["`proxy`", "allow_private_addresses"]),
        ("tenant_header = ''", ["`tenant_header`", "empty"]),
        ("tenant_header = 'Outbox-Tenant'", ["`tenant_header`", "reserved"]),
        ("concurrency = 0", ["`concurrency`", "the default is 256"]),
        ("disable_after = 'soon'", ["sinks.customers", "disable_after"]),
    ] {
        check_rejected(&format!("{ENDPOINTS_CONFIG}{setting}\n"), &words)?;
    }
    Ok(())
}
