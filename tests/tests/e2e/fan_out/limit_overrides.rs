//! Tests `outbox limit` on a queue that delivers to endpoints.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, on_both_engines};

use super::endpoints::start;
use super::{add_endpoint, drain, event};

const BURST: usize = 600;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_take_turns_under_an_override_without_a_configured_rate() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["healthy"]).await?;
        add_endpoint(&mut fixture, "other", "rival", &receiver.url("other"), None).await?;
        let relay = fixture.relay("relay")?;
        fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
        let output = fixture.outbox(&["limit", "customers", "--rate=5/s"])?;
        ensure!(!output.contains("delays all others"), "{output}");

        let burst = (0..BURST).map(|key| event(&key.to_string(), "Paid"));
        fixture.enqueue(burst.chain([event("last", "Paid").header("tenant", "rival")]).collect()).await?;
        let delivered =
            "SELECT count(*) FROM outbox_deliveries WHERE status = 'delivered' AND endpoint_id = 'other'";
        fixture.until(delivered, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        let position = receiver.take().iter().position(|request| request.name == "other");
        ensure!(position.is_some_and(|position| position < BURST / 2), "{position:?} requests came first");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_override_that_tenants_cannot_share_causes_a_warning() -> Result<()> {
    let (fixture, _receiver) = start(Engine::Sqlite, &["healthy"]).await?;
    drain(&fixture, &[])?;
    assert_contains(&fixture.outbox(&["limit", "customers", "--max-in-flight=8"])?, &["delays all others"]);
    ensure!(!fixture.outbox(&["limit", "default", "--max-in-flight=8"])?.contains("delays all others"));
    Ok(())
}
