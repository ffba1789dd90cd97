//! Tests that the copies of a source's events survive the loss of the store.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;

use super::kinds::{all_kinds, on_each};
use super::setup::{Setup, stop, until};

const TWO_TARGETS: &str = "[queues.slow]\nsink = \"null\"\n[queues.all.fan_out]\ndefault = true\nslow = true";

const CUSTOMERS: &str = r#"
[queues.mail]
workers = true
[queues.all.fan_out]
customers = true
[queues.customers]
sink = "customers"
[sinks.customers]
type = "http"
endpoints = true
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_store_makes_the_unfinished_copies_again_with_the_same_ids() -> Result<()> {
    const ROWS: i64 = 20;
    const COPIES: &str = "SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE queue <> 'all' ORDER BY 1";
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, TWO_TARGETS).await?;
        setup.succeeds(&["pause", "slow"]).await?;
        setup.insert_many("all", ROWS, "n").await?;
        setup.succeeds(&["run", "--once"]).await?;
        assert_eq!(
            (setup.stored("queue = 'default' AND status = 'PUBLISHED'").await?, setup.rows("TRUE").await?),
            (ROWS, ROWS)
        );
        let ids = setup.store.texts(COPIES).await?;

        setup.store = setup.empty_store().await?;
        setup.expire_lease().await?;
        // These events give the new store other values of `seq`.
        setup.store.insert("direct", 100).await?;
        setup.store.execute("DELETE FROM outbox_tasks").await?;
        let relay = setup.store.relay("relay")?;
        setup.until_empty(&relay).await?;
        assert_eq!(setup.stored("queue = 'slow' AND status = 'PUBLISHED'").await?, ROWS);
        assert_eq!(setup.store.texts(COPIES).await?, ids);
        let delivered: BTreeSet<_> = setup.sink.delivered().iter().map(|delivery| delivery.id).collect();
        assert_eq!(delivered.len(), ids.len() / 2);

        let original = setup
            .store
            .texts("SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE queue = 'all'")
            .await?
            .remove(0);
        let shown = setup.succeeds(&["show", &original]).await?;
        ensure!(
            ids.iter().filter(|id| shown.contains(*id)).count() == 2,
            "`outbox show` lacks a copy: {shown}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_for_customers_wait_until_a_new_store_has_endpoints() -> Result<()> {
    const ENDPOINT: &str = "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret) VALUES ('ep', 'customers', 'acme', 'https://example.invalid', 'x')";
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, CUSTOMERS).await?;
        setup.sources.last_mut().context("no source")?.session.execute(&kind.insert(&[])).await?;
        setup.succeeds(&["run", "--once"]).await?;

        setup.store = setup.empty_store().await?;
        setup.expire_lease().await?;
        setup.succeeds(&["pause", "customers"]).await?;
        // With a pattern, this tenant has never been read, and the other one stays empty.
        let event = kind.insert(&[("queue", "'all'"), ("headers", r#"'{"tenant": "acme"}'"#)]);
        setup.sources[0].session.execute(&event).await?;
        // A process without fan-out is the first to read the source.
        setup.succeeds(&["work", "mail", "--once", "--", "cat"]).await?;
        let relay = setup.store.relay("relay")?;
        let is_explained = async || Ok(setup.succeeds(&["why"]).await?.contains("insert all endpoints"));
        until("the cause", is_explained).await.with_context(|| relay.log())?;
        assert_eq!(setup.sources[0].rows("TRUE").await?, 1);

        setup.store.execute(ENDPOINT).await?;
        let deliveries = "SELECT count(*) FROM outbox_tasks WHERE queue = 'customers'";
        setup.store.until(deliveries, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        stop(relay).await?;
        assert_eq!(setup.sources[0].rows("TRUE").await?, 1);
        Ok(())
    })
    .await
}
