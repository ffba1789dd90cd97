//! Tests the commands that an operator uses during an incident, on jobs that came from a source.

use anyhow::Result;
use outbox_tests::fixture::on_both_engines;
use serde_json::{Value, json};

use super::setup::{Setup, stop};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_finds_and_cancels_a_flood_and_limits_the_queue() -> Result<()> {
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, "[queues.mail]\nworkers = true").await?;
        for (count, job_type) in [(5, "'flood'"), (3, "'welcome'")] {
            for _ in 0..count {
                setup
                    .insert(&[("queue", "'mail'"), ("event_type", job_type), ("aggregate_id", "UUID()")])
                    .await?;
            }
        }
        let relay = setup.store.relay("relay")?;
        setup.until_stored("queue = 'mail'", 8, &relay).await?;

        let backlog: Value =
            serde_json::from_str(&setup.succeeds(&["backlog", "mail", "--format=json"]).await?)?;
        let largest = &backlog["types"][0];
        assert_eq!(
            json!([backlog["waiting"], largest["event_type"], largest["waiting"]]),
            json!([8, "flood", 5])
        );
        setup.succeeds(&["cancel", "--queue=mail", "--type=flood"]).await?;

        setup.succeeds(&["limit", "mail", "--rate=1/h"]).await?;
        let worker = setup.start(&["work", "mail", "--concurrency=4", "--", "true"])?;
        setup.until_stored("status = 'PUBLISHED'", 1, &worker).await?;
        setup.exits(&["why", "mail", "--format=json"], 0, &["limit-override"]).await?;
        assert_eq!(setup.stored("status = 'PENDING'").await?, 2);
        setup.succeeds(&["limit", "mail", "--reset"]).await?;
        setup.until_stored("status = 'PUBLISHED' AND event_type = 'welcome'", 3, &worker).await?;
        stop(worker).await?;
        assert_eq!(setup.stored("status = 'PUBLISHED'").await?, 3);
        Ok(())
    })
    .await
}
