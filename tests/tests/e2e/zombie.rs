//! Suspends a relay, expires its lease, and checks that the resumed relay cannot settle its batch.

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{free_address, scrape};
use outbox_tests::process::wait_until;

const ROWS: i64 = 30;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_relay_cannot_settle_an_expired_claim_on_postgres() -> Result<()> {
    sleeper(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_relay_cannot_settle_an_expired_claim_on_sqlite() -> Result<()> {
    sleeper(Engine::Sqlite).await
}

async fn sleeper(engine: Engine) -> Result<()> {
    // The sink holds back its responses to the first relay, and acknowledges the second relay immediately.
    let sink =
        Controller::bind(|delivery| if delivery.relay == "sleeper" { Reply::Hold } else { Reply::Ack })
            .await?;
    let config = format!(
        "[queues.default]\nsink = \"scripted\"\nlease = \"20m\"\npublish_timeout = \"10m\"\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n[sweeper]\ninterval = \"200ms\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(engine, config).await?;
    for key in 0..ROWS {
        fixture.insert(&format!("k{key}"), 1).await?;
    }
    let metrics = free_address()?;
    let sleeper = fixture.relay_listening("sleeper", &metrics)?;
    wait_until("the first relay holds all rows", HANG_TIMEOUT, || sink.held() == ROWS as usize)
        .with_context(|| sleeper.log())?;
    fixture.pause(&sleeper).await?;
    // The responses stay in the socket buffer until the relay resumes.
    sink.answer_held(|_| Some(Reply::Ack));
    fixture.expire_leases().await?;

    let second = fixture.relay("second")?;
    let all_published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(all_published, ROWS, HANG_TIMEOUT).await.with_context(|| second.log())?;
    ensure!(
        fixture.number("SELECT sum(lost_count) FROM outbox_tasks").await? == ROWS,
        "every event must have exactly one expired claim"
    );
    let changes = match engine {
        Engine::Postgres => "SELECT sum(extract(epoch FROM updated_at) * 1000000)::bigint FROM outbox_tasks",
        Engine::Sqlite => "SELECT sum(updated_at) FROM outbox_tasks",
    };
    let before = fixture.number(changes).await?;

    sleeper.resume();
    wait_until("the first relay counts its lost lease", HANG_TIMEOUT, || {
        scrape(&metrics).is_ok_and(|text| text.lines().any(lost_one))
    })
    .with_context(|| sleeper.log())?;
    ensure!(
        fixture.number(changes).await? == before,
        "the first relay has changed a row that it no longer owns"
    );
    ensure!(fixture.count("PUBLISHED").await? == ROWS, "every event must remain PUBLISHED");
    for (relay, message) in [
        (&second, "claim expired; its events were requeued"),
        (&sleeper, "lease expired before the batch was settled"),
    ] {
        let fragments = [message, r#""queue":"default""#, r#""event_types":"Changed""#, r#""attempts":1"#];
        let log = || relay.log().lines().any(|line| fragments.iter().all(|part| line.contains(part)));
        wait_until(message, HANG_TIMEOUT, log).with_context(|| relay.log())?;
    }
    Ok(())
}

fn lost_one(line: &str) -> bool {
    line.starts_with("outbox_lease_lost_total") && line.ends_with(" 1")
}
