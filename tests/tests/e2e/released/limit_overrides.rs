//! Checks the limits and overrides that a release has stored.

use anyhow::Result;
use outbox_tests::released::LEASES_HELD;
use serde_json::json;
use tempfile::TempDir;

use super::databases::{upgraded, upgraded_with};
use super::routes::Listeners;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_overrides_are_obeyed_until_they_are_reset() -> Result<()> {
    let queues = "[queues.capped]\nworkers = true\nmax_in_flight = 3\n[queues.slowed]\nworkers = true\n";
    for (release, engine) in databases_since("477eae71") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded_with(release, engine, &directory, LEASES_HELD, queues).await?;
        let relay = Listeners::start(&mut fixture)?;
        for (queue, overridden, configured) in [
            ("capped", json!([1, null]), json!([3, null])),
            ("slowed", json!([null, "1/h"]), json!([null, null])),
        ] {
            let case = format!("{release}, {engine:?}: {queue}");
            assert_eq!(relay.wait_for_types(queue)?, [format!("{queue}-1")], "{case}");
            assert!(relay.claim(queue, 0)?.is_empty(), "{case}");
            for (options, expected) in [(&[][..], overridden), (&["--reset"], configured)] {
                let limits =
                    json_of(&fixture.outbox(&[&["limit", queue, "--format=json"], options].concat())?)?;
                assert_eq!(json!([limits["max_in_flight"], limits["rate_limit"]]), expected, "{case}");
            }
            assert_eq!(relay.wait_for_types(queue)?[0], format!("{queue}-2"), "{case}");
        }
    }
    Ok(())
}
