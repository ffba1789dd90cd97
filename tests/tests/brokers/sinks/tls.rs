//! Tests a sink with a private certificate authority (CA) and a server that requires client certificates.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, Fixture};

use super::Broker;

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
pub(super) const FAILED_OR_RETRIED: &str =
    "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' OR retry_count > 0";

/// Runs the TLS scenarios. `sink` holds the `[sinks.broker]` settings for a TLS connection to `broker` at
/// `localhost`. `files` is the directory that `make_certificates` wrote to.
pub(crate) async fn run(broker: &dyn Broker, sink: &str, files: &Path) -> Result<()> {
    run_with_hostname_error(broker, sink, files, "not valid for name").await
}

/// Runs the TLS scenarios. `fragment` is the error text to expect when the certificate does not match the
/// host name.
pub(crate) async fn run_with_hostname_error(
    broker: &dyn Broker,
    sink: &str,
    files: &Path,
    fragment: &str,
) -> Result<()> {
    let file = |name: &str| files.join(name).display().to_string();
    let authority = |name: &str| format!("ca_file = \"{}\"", file(name));
    let client = format!("cert_file = \"{}\"\nkey_file = \"{}\"", file("client.crt"), file("client.key"));
    let configuration = |sink: &str, options: &[&str]| {
        let options = options.join("\n");
        format!(
            "[queues.default]\nsink = \"broker\"\ndestination = \"orders\"\n[sinks.broker]\n{sink}\n{options}\n"
        )
    };
    broker.create("orders").await?;
    let (trusted, untrusted) = (authority("ca.crt"), authority("stranger.crt"));
    let mut fixture = Fixture::new(Engine::Sqlite, configuration(sink, &[&trusted, &client])).await?;
    fixture.insert("a", 10).await?;
    fixture.insert("b", 10).await?;

    let wrong_host = sink.replace("localhost", "127.0.0.1");
    for (configuration, fragment) in [
        (configuration(sink, &[&untrusted, &client]), "`ca_file`"),
        (configuration(sink, &[&trusted]), "`cert_file`"),
        (configuration(&wrong_host, &[&trusted, &client]), fragment),
    ] {
        check_unavailable(
            &Fixture::with_url(Engine::Sqlite, fixture.url.clone(), configuration).await?,
            fragment,
        )
        .await?;
        ensure!(
            fixture.number(FAILED_OR_RETRIED).await? == 0,
            "{fragment}: the outage must not increase retry_count"
        );
        ensure!(
            fixture.number(PUBLISHED).await? == 0,
            "{fragment}: events were delivered despite the TLS error"
        );
    }

    let mut relay = fixture.relay("relay")?;
    fixture.until(PUBLISHED, 20, TIMEOUT).await.with_context(|| relay.log())?;
    // Run `check` only after delivery. Before delivery, `check` would also report that events are waiting for
    // a relay.
    let check = fixture.outbox(&["check"])?;
    ensure!(!check.contains("FAIL"), "{check}");
    ensure!(broker.consume("orders").await?.len() == 20, "an event is missing or duplicated");
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    let client = format!("cert_file = \"{}\"\nkey_file = \"{}\"", file("new.crt"), file("new.key"));
    check_rotation(files, configuration(sink, &[&authority("new-ca.crt"), &client])).await
}

/// Checks that replaced certificate files take effect without a restart. The relay keeps using the old
/// certificates until the new key and the new certificate match.
async fn check_rotation(files: &Path, configuration: String) -> Result<()> {
    let put = |name: &str, to: &str| fs::copy(files.join(name), files.join(to));
    for (name, to) in
        [("stranger.crt", "new-ca.crt"), ("stranger.crt", "new.crt"), ("stranger.key", "new.key")]
    {
        put(name, to)?;
    }
    let mut fixture = Fixture::new(Engine::Sqlite, configuration).await?;
    fixture.insert("a", 5).await?;
    let relay = fixture.relay("renewed")?;
    relay.wait_for_log("`ca_file`", TIMEOUT).await?;
    put("ca.crt", "new-ca.crt")?;
    put("client.crt", "new.crt")?;
    relay.wait_for_log("is not the key of the certificate in `cert_file`", TIMEOUT).await?;
    put("client.key", "new.key")?;
    fixture.until(PUBLISHED, 5, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(
        fixture.number(FAILED_OR_RETRIED).await? == 0,
        "the outage must not increase retry_count: {}",
        relay.log()
    );
    Ok(())
}

/// Checks that `outbox check` fails and that a relay logs a sink outage. Both messages must contain
/// `fragment`.
pub(super) async fn check_unavailable(fixture: &Fixture, fragment: &str) -> Result<()> {
    let output = fixture.outbox(&["check"]).err().context("`outbox check` should have failed")?.to_string();
    let named = |line: &str| {
        line.trim_start().starts_with("FAIL") && line.contains("sink broker") && line.contains(fragment)
    };
    ensure!(output.lines().any(named), "no failed check contains {fragment}: {output}");
    let mut relay = fixture.relay("stranger")?;
    let end = tokio::time::Instant::now() + TIMEOUT;
    let down = |line: &str| line.contains("sink unavailable") && line.contains(fragment);
    while !relay.log().lines().any(down) {
        ensure!(tokio::time::Instant::now() < end, "no outage was logged with {fragment}: {}", relay.log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}
