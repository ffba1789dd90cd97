//! Tests how deliveries wait for endpoints that are busy, paused or repaired.

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};

use super::endpoints::{SLOW_RETRIES, ago, start};
use super::{add_endpoint, drain, event};

const IN_LINE: &str =
    "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND last_error = 'waiting for its endpoint'";
const DELIVERED: &str = "SELECT count(*) FROM outbox_deliveries WHERE status = 'delivered'";

async fn enqueue(fixture: &mut Fixture, count: u32) -> Result<()> {
    fixture.enqueue((0..count).map(|key| event(&key.to_string(), "Paid")).collect()).await
}

/// Counts the updates of deliveries in the table `writes`.
async fn count_writes(fixture: &mut Fixture) -> Result<()> {
    fixture.execute("CREATE TABLE writes (seq bigint)").await?;
    let mut action = "BEGIN INSERT INTO writes VALUES (new.seq); END";
    if fixture.engine() == Engine::Postgres {
        let function = "CREATE FUNCTION count_write() RETURNS trigger LANGUAGE plpgsql
                        AS 'BEGIN INSERT INTO public.writes VALUES (new.seq); RETURN NULL; END'";
        fixture.execute(function).await?;
        action = "EXECUTE FUNCTION count_write()";
    }
    let trigger =
        "CREATE TRIGGER count_write AFTER UPDATE ON outbox_tasks FOR EACH ROW WHEN (new.queue = 'customers')";
    fixture.execute(&format!("{trigger} {action}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_is_set_aside_so_that_another_customer_goes_first() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["slow"]).await?;
        add_endpoint(&mut fixture, "other", "rival", &receiver.url("other"), None).await?;
        enqueue(&mut fixture, 3000).await?;
        fixture.enqueue(vec![event("1", "Paid").header("tenant", "rival")]).await?;
        let relay = fixture.relay("relay")?;
        fixture
            .until(&format!("{DELIVERED} AND endpoint_id = 'other'"), 1, HANG_TIMEOUT)
            .await
            .with_context(|| relay.log())?;
        // Without a line, the other customer's delivery is claimed only once the burst has at most a few batches left.
        fixture
            .until(&format!("SELECT count(*) FROM ({IN_LINE} HAVING count(*) > 1000) long"), 1, HANG_TIMEOUT)
            .await?;
        assert_eq!(fixture.number("SELECT max(retry_count) + CAST(0 AS bigint) FROM outbox_tasks").await?, 0);

        fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
        assert_contains(
            &fixture.outbox(&["why"])?,
            &["waiting for their turn at 1 healthy endpoint (slow)", "Endpoint slow has"],
        );
        let last = fixture
            .texts("SELECT CAST(id AS text) FROM outbox_tasks WHERE last_error IS NOT NULL ORDER BY seq DESC")
            .await?;
        for command in
            [&["why", &last[0]][..], &["show", &last[0]], &["list", "--endpoint", "slow", "--format", "json"]]
        {
            let output = fixture.outbox(command)?;
            let year = outbox_store::lines::LineId::of("slow").time().year();
            assert!(
                !output.contains(&format!(" {year}-")) && !output.contains(&format!("\"{year}-")),
                "{output}"
            );
        }
        fixture.outbox(&["check"]).map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_does_not_use_up_the_queues_limit() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["healthy"]).await?;
        add_endpoint(&mut fixture, "other", "rival", &receiver.url("other"), None).await?;
        enqueue(&mut fixture, 200).await?;
        fixture.enqueue(vec![event("1", "Paid").header("tenant", "rival")]).await?;
        // The bucket is never refilled, so the burst must leave a token to the other tenant.
        let (rate, burst) = ("queues.customers.rate_limit=1/h", "queues.customers.rate_burst=10");
        let relay = fixture.start(&["--set", rate, "--set", burst, "run"])?;
        fixture
            .until(&format!("{DELIVERED} AND endpoint_id = 'other'"), 1, HANG_TIMEOUT)
            .await
            .with_context(|| relay.log())?;
        assert!(!relay.log().contains("delays all others"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_that_tenants_cannot_share_cause_a_warning() -> Result<()> {
    on_both_engines(async |engine| {
        for limit in ["queues.customers.max_in_flight=8", "queues.customers.rate_burst=1"] {
            let (mut fixture, _receiver) = start(engine, &["healthy"]).await?;
            enqueue(&mut fixture, 1).await?;
            let relay =
                fixture.start(&["--set", "queues.customers.rate_limit=10/s", "--set", limit, "run"])?;
            fixture.until(DELIVERED, 1, HANG_TIMEOUT).await?;
            relay.wait_for_log("delays all others", HANG_TIMEOUT).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_pauses_an_endpoint_without_writes_until_its_url_changes() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["busy"]).await?;
        count_writes(&mut fixture).await?;
        enqueue(&mut fixture, 100).await?;
        // Each run is a new relay, so only the row can tell it about the pause.
        for _ in 0..3 {
            drain(&fixture, &SLOW_RETRIES)?;
            assert_eq!(fixture.number(IN_LINE).await?, 99);
            assert_eq!(
                fixture.number("SELECT count(*) FROM writes").await?,
                200,
                "one claim and one settle each"
            );
        }
        assert_eq!(receiver.take().len(), 1);
        let listed: serde_json::Value =
            serde_json::from_str(&fixture.outbox(&["endpoints", "--format", "json"])?)?;
        assert!(listed[0]["waiting"] == 100 && listed[0]["paused_until"].is_string(), "{listed}");

        let relay = fixture.relay("relay")?;
        fixture.execute(&format!("UPDATE outbox_endpoints SET url = '{}'", receiver.url("healthy"))).await?;
        fixture.until(DELIVERED, 100, HANG_TIMEOUT).await.with_context(|| relay.log())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_gives_a_failing_endpoint_only_one_probe_from_its_line() -> Result<()> {
    let (mut fixture, receiver) = start(Engine::Sqlite, &["error"]).await?;
    fixture
        .execute(&format!("UPDATE outbox_endpoints SET failing_since = {}", ago(Engine::Sqlite, 86_400)))
        .await?;
    enqueue(&mut fixture, 30).await?;
    // The pauses end at once, and the failed probes do not come back.
    drain(
        &fixture,
        &[
            "queues.customers.retry.initial=1ms",
            "queues.customers.retry.max=1ms",
            "queues.customers.max_retries=0",
        ],
    )?;
    assert_eq!((receiver.take().len(), fixture.number(IN_LINE).await?), (1, 29));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_events_do_not_keep_an_endpoint_from_getting_the_others() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, _receiver) = start(engine, &["picky"]).await?;
        fixture
            .execute(&format!("UPDATE outbox_endpoints SET failing_since = {}", ago(engine, 86_400)))
            .await?;
        let name = |key| if (10..13).contains(&key) { "Paid" } else { "Rejected" };
        fixture.enqueue((0..120).map(|key| event(&key.to_string(), name(key))).collect()).await?;
        // A pause puts all deliveries into the line, where only a search can find their types.
        let day = if engine == Engine::Postgres { "interval '1 day'" } else { "86400000" };
        fixture.execute(&format!("UPDATE outbox_endpoints SET paused_until = created_at + {day}")).await?;
        drain(&fixture, &SLOW_RETRIES)?;
        assert_eq!(fixture.number(IN_LINE).await?, 120);
        fixture.execute(&format!("UPDATE outbox_endpoints SET paused_until = {}", ago(engine, 1))).await?;
        let relay = fixture.start(&["--set", "sinks.customers.disable_after=1h", "run"])?;
        fixture.until(DELIVERED, 3, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        assert_eq!(fixture.number("SELECT count(disabled_at) FROM outbox_endpoints").await?, 0);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_outage_ends_with_a_new_url_or_with_a_success_after_retry_now() -> Result<()> {
    on_both_engines(async |engine| {
        for has_new_url in [true, false] {
            let (mut fixture, receiver) = start(engine, &["error-once"]).await?;
            fixture
                .execute(&format!("UPDATE outbox_endpoints SET failing_since = {}", ago(engine, 86_400)))
                .await?;
            enqueue(&mut fixture, 30).await?;
            enqueue(&mut fixture, 30).await?;
            drain(&fixture, &SLOW_RETRIES)?;
            assert_eq!(fixture.number(DELIVERED).await?, 0);
            if has_new_url {
                fixture
                    .execute(&format!("UPDATE outbox_endpoints SET url = '{}'", receiver.url("healthy")))
                    .await?;
            } else {
                // The probe's success must bring the rest, including the earlier probe.
                let id = fixture
                    .texts("SELECT CAST(id AS text) FROM outbox_tasks WHERE held_since IS NOT NULL")
                    .await?;
                fixture.outbox(&["retry-now", "--id", &id[0]])?;
            }
            drain(&fixture, &SLOW_RETRIES)?;
            assert_eq!(fixture.number(DELIVERED).await?, 60, "new URL: {has_new_url}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_line_of_an_endpoint_that_is_gone_becomes_dead_letters() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &[]).await?;
        for id in ["deleted", "disabled", "moved", "reassigned"] {
            add_endpoint(&mut fixture, id, "acme", &receiver.url("busy"), None).await?;
        }
        enqueue(&mut fixture, 10).await?;
        let settings = [SLOW_RETRIES[0], SLOW_RETRIES[1], "queues.customers.batch=3"];
        drain(&fixture, &settings)?;
        assert_eq!(fixture.number(IN_LINE).await?, 36);
        for change in [
            "DELETE FROM outbox_endpoints WHERE id = 'deleted'",
            "UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'disabled'",
            "UPDATE outbox_endpoints SET queue = 'other' WHERE id = 'moved'",
            "UPDATE outbox_endpoints SET tenant = 'rival', url = url || 'new' WHERE id = 'reassigned'",
        ] {
            fixture.execute(change).await?;
        }
        drain(&fixture, &settings)?;
        // Disabling and a new URL also end the backoff of the delivery that got the 429.
        assert_eq!(
            (fixture.number(IN_LINE).await?, fixture.count("FAILED").await?, receiver.take().len()),
            (0, 38, 4)
        );
        Ok(())
    })
    .await
}
