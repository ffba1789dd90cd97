//! Tests the options and `outbox check`.

use anyhow::{Context, Result, ensure};
use outbox_sinks::SinkSpec;
use serde_json::json;
use tempfile::TempDir;

use super::{Server, full_name};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_missing_unsubscribed_and_unordered_topics() -> Result<()> {
    let server = Server::start().await?;
    server.create_topic("unread", &[]).await?;
    server.create_topic("mixed", &[true, false]).await?;
    let fixture = server.fixture().await?;
    let output = fixture.outbox(&["check"])?;
    ensure!(output.contains("topics/orders exists") && !output.contains("subscription"), "{output}");
    let output = fixture.outbox_fails(&["check", "--set", "queues.default.destination=missing"])?;
    ensure!(output.contains("topics/missing: NOT_FOUND"), "{output}");
    let output = fixture.outbox(&["check", "--set", "queues.default.destination=unread"])?;
    ensure!(output.contains("has no subscription"), "{output}");
    let mixed = "queues.default.destination=mixed";
    let output = fixture.outbox(&["check", "--set", mixed])?;
    ensure!(
        output.contains("mixed-1 lacks `enableMessageOrdering`") && !output.contains("mixed-0"),
        "{output}"
    );
    let output = fixture.outbox(&["check", "--set", mixed, "--set", "sinks.broker.ordering_keys=false"])?;
    ensure!(output.contains("`ordering_keys = false`") && !output.contains("mixed-1"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_passes_for_a_publish_only_role_but_not_for_a_disabled_api() -> Result<()> {
    let server = Server::start().await?;
    let fixture = server.fixture().await?;
    for (status, note) in
        [("PERMISSION_DENIED", "roles/pubsub.viewer"), ("RESOURCE_EXHAUSTED", "RESOURCE_EXHAUSTED")]
    {
        server.set_behavior(json!({"readStatus": status})).await?;
        let output = fixture.outbox(&["check"])?;
        ensure!(output.contains("was not checked") && output.contains(note), "{output}");
    }
    for (status, reason) in [("PERMISSION_DENIED", "SERVICE_DISABLED"), ("UNAVAILABLE", "")] {
        server.set_behavior(json!({"readStatus": status, "reason": reason})).await?;
        let output = fixture.outbox_fails(&["check"])?;
        ensure!(output.contains(&format!("projects/shop: {status}")), "{output}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_passes_with_a_note_if_the_storage_policy_rejects_the_region() -> Result<()> {
    let server = Server::start().await?;
    let fixture = server.fixture().await?;
    for (topic, regions, has_ordering_keys, is_enforced, has_note) in [
        ("ordered", &["us-east1"][..], true, false, true),
        ("enforced", &["us-east1"], false, true, true),
        ("forwarded", &["us-east1"], false, false, false),
        ("allowed", &["us-east1", "europe-west1"], true, true, false),
        ("unrestricted", &[], true, false, false),
    ] {
        let policy = json!({"allowed_persistence_regions": regions, "enforce_in_transit": is_enforced});
        server.command("create", json!({"name": full_name(topic), "policy": policy})).await?;
        let output = fixture.outbox(&[
            "check",
            "--set=sinks.broker.region=europe-west1",
            &format!("--set=sinks.broker.ordering_keys={has_ordering_keys}"),
            &format!("--set=queues.default.destination={topic}"),
        ])?;
        assert_eq!(output.contains("`messageStoragePolicy` excludes europe-west1"), has_note, "{output}");
    }
    Ok(())
}

#[test]
fn an_invalid_option_is_rejected_with_its_fix() -> Result<()> {
    let directory = TempDir::new()?;
    let [text, untyped, missing] = ["text", "untyped", "missing"].map(|name| directory.path().join(name));
    std::fs::write(&text, "confidential")?;
    std::fs::write(&untyped, r#"{"type": "confidential"}"#)?;
    let endpoint = "https://127.0.0.1:1";
    for (mut options, expected) in [
        (json!({}), "set `region`"),
        (json!({"endpoint": endpoint, "project": "My Shop"}), "not the display name"),
        (json!({"endpoint": endpoint, "region": "europe-west1-b"}), "is not a region"),
        (json!({"endpoint": endpoint, "region": "eu-west-1"}), "is not a region"),
        (json!({"endpoint": "localhost:1"}), "use the form `https://host`"),
        (json!({"endpoint": "https://127.0.0.1:1/v1"}), "use the form `https://host`"),
        (json!({"endpoint": "https://me:confidential@127.0.0.1:1"}), "use the form `https://host`"),
        (json!({"endpoint": "http://127.0.0.1:1", "credentials_file": text}), "is an emulator"),
        (json!({"endpoint": endpoint, "connect_timeout": "0s"}), "`connect_timeout` must not be zero"),
        (json!({"endpoint": endpoint, "concurrency": 0}), "`concurrency`"),
        (json!({"endpoint": endpoint, "ca_file": text}), "contains no valid certificate"),
        (json!({"endpoint": endpoint, "credentials_file": missing}), "cannot read `credentials_file`"),
        (json!({"endpoint": endpoint, "credentials_file": text}), "is not JSON"),
        (json!({"endpoint": endpoint, "credentials_file": untyped}), "no supported `type`"),
        (json!({"endpoint": endpoint, "credentials_file": "{confidential}"}), "instead of a path"),
    ] {
        options["type"] = "pubsub".into();
        options.as_object_mut().unwrap().entry("project").or_insert("shop".into());
        let error = serde_json::from_value::<SinkSpec>(options)?.build("google").err().context(expected)?;
        ensure!(error.starts_with("sinks.google: ") && error.contains(expected), "{error}");
        ensure!(!error.contains("confidential"), "{error}");
    }
    Ok(())
}
