//! Checks that an upgraded relay completes the changes of policy that a release has begun.

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::released::LEASES_HELD;
use tempfile::TempDir;

use super::databases::upgraded_with;
use super::databases_since;
use super::routes::Listeners;

/// The policies after the changes.
const QUEUES: &str = r#"
[queues.ordering-on]
workers = true
lease = "1h"

[queues.ordering-off]
workers = true
lease = "1h"
ordering = "none"

[queues.unlimited]
workers = true
lease = "1h"
ordering = "none"
"#;

/// The retries of two keys. The first step of each change of `ordering` has reached only the key `visited`.
const RETRIES: &[&str] = &["unvisited-retrying", "visited-retrying"];
/// The next job of each of those keys.
const BEHIND_RETRIES: &[&str] = &["behind-unvisited", "behind-visited"];

/// Checks that exactly the jobs with these sorted types can run at the same time, and then acks them.
async fn run_together(
    fixture: &mut Fixture,
    relay: &Listeners,
    queue: &str,
    expected: &[&str],
) -> Result<()> {
    let mut running = Vec::new();
    while running.len() < expected.len() {
        running.extend(relay.wait_for_types(queue)?);
    }
    running.sort_by_key(ToString::to_string);
    ensure!(running == expected, "{queue} started {running:?} instead of {expected:?}");
    ensure!(relay.claim(queue, 0)?.is_empty(), "{queue} started more jobs than {expected:?}");
    for name in expected {
        relay.ack(fixture, name).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_ordering_and_the_removal_of_a_limit_are_completed() -> Result<()> {
    for (release, engine) in databases_since("d180041f") {
        complete_changes(release, engine).await.with_context(|| format!("{release}, {engine:?}"))?;
    }
    Ok(())
}

async fn complete_changes(release: &str, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded_with(release, engine, &directory, LEASES_HELD, QUEUES).await?;
    let relay = Listeners::start(&mut fixture)?;

    run_together(&mut fixture, &relay, "ordering-on", &["other-key"]).await?;
    fixture.outbox(&["retry", "--queue", "ordering-on"])?;
    run_together(&mut fixture, &relay, "ordering-on", RETRIES).await?;
    run_together(&mut fixture, &relay, "ordering-on", BEHIND_RETRIES).await?;

    run_together(&mut fixture, &relay, "ordering-off", BEHIND_RETRIES).await?;
    fixture.outbox(&["retry", "--queue", "ordering-off"])?;
    run_together(&mut fixture, &relay, "ordering-off", RETRIES).await?;

    run_together(&mut fixture, &relay, "unlimited", &["unlimited-parked-1", "unlimited-parked-2"]).await?;
    fixture.check_invariants().await
}
