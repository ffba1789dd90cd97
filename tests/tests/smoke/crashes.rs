//! Kills a relay at each stage of a batch, and checks that another relay delivers every event, in order.

use std::collections::HashSet;
use std::net::TcpListener;

use anyhow::{Context, Result};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::process::wait_until;
use outbox_tests::stall::Stall;

const KEYS: [&str; 2] = ["a", "b"];
const EVENTS_PER_KEY: u32 = 3;
const EVENTS: usize = KEYS.len() * EVENTS_PER_KEY as usize;

/// Creates a backlog, and a sink that responds with `reply`.
async fn backlog(engine: Engine, reply: Reply) -> Result<(Fixture, Controller)> {
    let sink = Controller::bind(move |_| reply.clone()).await?;
    let config = format!(
        "[queues.default]\nsink = \"scripted\"\nlease = \"2h\"\npublish_timeout = \"1h\"\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\n[sweeper]\ninterval = \"200ms\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(engine, config).await?;
    for key in KEYS {
        fixture.insert(key, EVENTS_PER_KEY).await?;
    }
    Ok((fixture, sink))
}

/// Lets another relay recover the claim that the killed one has left. Returns the number of duplicate deliveries.
async fn recover(fixture: &mut Fixture, sink: &Controller) -> Result<usize> {
    fixture.wait_for_sessions_to_end().await?;
    assert_eq!(fixture.count("PUBLISHED").await?, 0);
    assert!(fixture.count("PROCESSING").await? > 0, "the relay held no claim");
    // These must wait for the events of the lost claim.
    for key in KEYS {
        fixture.insert(key, 1).await?;
    }
    sink.set_script(|_| Reply::Ack);
    fixture.expire_leases().await?;
    let relay = fixture.relay("second")?;
    for left in ["outbox_tasks WHERE status <> 'PUBLISHED'", "outbox_claims"] {
        fixture
            .until(&format!("SELECT count(*) FROM {left}"), 0, HANG_TIMEOUT)
            .await
            .with_context(|| relay.log())?;
    }
    fixture.check_invariants().await?;

    let (mut first_deliveries, mut seen) = (sink.delivered(), HashSet::new());
    first_deliveries.retain(|delivery| seen.insert(delivery.id));
    assert_eq!(first_deliveries.len(), EVENTS + KEYS.len(), "events were lost");
    for key in KEYS {
        let of_key = first_deliveries.iter().filter(|delivery| delivery.aggregate_id == key);
        assert!(of_key.is_sorted_by_key(|delivery| delivery.seq), "{first_deliveries:?}");
    }
    Ok(sink.delivered().len() - first_deliveries.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_after_the_claim_loses_no_event() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, sink) = backlog(engine, Reply::Ack).await?;
        let unread = TcpListener::bind("127.0.0.1:0")?;
        let mut relay =
            fixture.start(&["run", &format!("--set=sinks.scripted.address={}", unread.local_addr()?)])?;
        let has_claimed = "SELECT count(DISTINCT status) FROM outbox_tasks WHERE status = 'PROCESSING'";
        fixture.until(has_claimed, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        relay.kill();
        assert_eq!(recover(&mut fixture, &sink).await?, 0);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_after_the_send_loses_no_event() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, sink) = backlog(engine, Reply::Hold).await?;
        let mut relay = fixture.relay("first")?;
        wait_until("the first event of each key", HANG_TIMEOUT, || sink.held() == KEYS.len())?;
        relay.kill();
        assert_eq!(recover(&mut fixture, &sink).await?, KEYS.len());
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_during_the_settle_loses_no_event() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, sink) = backlog(engine, Reply::Ack).await?;
        let stall = Stall::on_update(&mut fixture, "outbox_tasks", "NEW.status = 'PUBLISHED'").await?;
        let mut relay = fixture.relay("first")?;
        stall.kill(&mut fixture, &mut relay).await?;
        assert!(recover(&mut fixture, &sink).await? > 0, "no acknowledged event was sent again");
        Ok(())
    })
    .await
}
