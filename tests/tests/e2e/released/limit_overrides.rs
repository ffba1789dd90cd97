//! Checks that a reset restores the limits that a release has stored.

use anyhow::Result;
use serde_json::json;
use tempfile::TempDir;

use super::databases::{LEASES_HELD, upgraded};
use super::{databases_since, json_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_limits_can_be_overridden_and_reset() -> Result<()> {
    for (release, engine) in databases_since("c840a1a1") {
        let directory = TempDir::new()?;
        let fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        for (queue, option, expected) in [
            ("throttled", "--rate=2/s", json!([5, "2/s", 2])),
            ("throttled", "--reset", json!([5, "100/s", 10])),
            ("limited", "--max-in-flight=3", json!([3, "600/m", 5])),
            ("limited", "--reset", json!([1, "600/m", 5])),
        ] {
            let limits = json_of(&fixture.outbox(&["limit", queue, option, "--format=json"])?)?;
            let found = json!([limits["max_in_flight"], limits["rate_limit"], limits["rate_burst"]]);
            assert_eq!(found, expected, "{release}, {engine:?}: {queue} {option}");
        }
    }
    Ok(())
}
