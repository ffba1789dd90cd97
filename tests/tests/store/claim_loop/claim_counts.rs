//! Counts the claims that an isolated event costs.

use std::time::Duration;

use super::fixture::{Fixture, SERIES_LENGTH, on_each_queue};

/// Delivers isolated events until each event of a series has cost exactly one claim.
///
/// A PostgreSQL claimer that is scheduled late hands over its wake-up lock and polls, so a busy machine can
/// add claims for any one event. A relay that confirms its claims never completes a series.
async fn until_each_event_costs_one_claim(f: &Fixture<'_>) {
    let (mut events, mut series) = (0, 0);
    f.until("each event costs one claim", async || {
        events += 1;
        let (label, before) = (format!("a{events}"), f.claims());
        f.insert(&label).await;
        f.until_published(&label).await;
        f.until_asleep().await;
        series = if f.claims() == before + 1 { series + 1 } else { 0 };
        series == SERIES_LENGTH
    })
    .await;
}

#[tokio::test]
async fn an_isolated_event_costs_one_claim() {
    for interval in [None, Some(Duration::ZERO)] {
        on_each_queue(async |f| {
            f.claim_interval = interval;
            let relay = f.start_idle_relay().await;
            until_each_event_costs_one_claim(f).await;
            let unprompted = relay.activity().unprompted_claims;
            assert_eq!(unprompted, 0, "{}", f.describe());
        })
        .await;
    }
}

#[tokio::test]
async fn an_isolated_event_costs_one_claim_with_two_relays() {
    on_each_queue(async |f| {
        f.start_idle_relay().await;
        f.start_idle_relay().await;
        until_each_event_costs_one_claim(f).await;
    })
    .await;
}
