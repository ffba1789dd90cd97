//! Checks that an upgraded database keeps the offset for the ids of its idempotency keys.

use anyhow::Result;
use outbox_tests::released::LEASES_HELD;
use tempfile::TempDir;

use super::databases::upgraded;
use super::databases_since;

/// The ids that 0.2.0 gives to the keys `stored` and `new` in the saved databases. Only the first job is saved.
const IDS: [&str; 2] = ["8224e28d-5101-8ace-a4ee-f39602b2ce0e", "8ce94241-56eb-85c3-ab0c-e005c2bc78f4"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_key_is_recognized_and_a_new_key_gets_the_released_id() -> Result<()> {
    for (release, engine) in databases_since("df1cebfa") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        for (key, is_duplicate) in [("stored", true), ("new", false)] {
            let output = fixture.outbox(&[
                "enqueue",
                "--queue=offset",
                "--type=repeated",
                "--idempotency-key",
                key,
            ])?;
            assert_eq!(output.contains("already enqueued"), is_duplicate, "{release}, {engine:?}: {output}");
        }
        let ids = "SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE queue = 'offset' ORDER BY seq";
        assert_eq!(fixture.texts(ids).await?, IDS, "{release}, {engine:?}");
    }
    Ok(())
}
