//! Tests the rows that `outbox-schema` writes to a source.

use std::time::Duration;

use anyhow::Result;
use outbox_schema::{
    EnqueueError, MAX_DELAY, MAX_PAYLOAD_BYTES, NewEvent, Outbox, cancel_job, enqueue, enqueue_all,
    reschedule_job,
};
use outbox_testing::{create_tables, enqueued};
use outbox_tests::mysql::{Flavor, MySql, execute, number, shared};
use sqlx::{Connection, MySqlConnection, MySqlPool};

use super::client::UNUSUAL_SESSION;
use super::testing_round_trip::check_round_trip;

const TABLES: &str = include_str!("../../../../migrations/mysql/0002_source.sql");

/// Creates a source. Returns a connection as `root`, and one whose user can only insert events.
async fn source(server: &MySql) -> Result<(MySqlConnection, MySqlConnection)> {
    let name = server.create_database().await?;
    let mut admin = server.connect(&name).await?;
    execute(&mut admin, &format!("{TABLES} CREATE USER {name}; GRANT INSERT ON outbox_tasks TO {name}"))
        .await?;
    Ok((admin, MySqlConnection::connect(&server.url_as(&name, &name)).await?))
}

fn order() -> NewEvent {
    NewEvent::new("Order", "101")
}

/// Describes the stored fields, except for the id and the delay.
fn content(event: &NewEvent) -> String {
    let headers: Vec<_> = event.get_headers().collect();
    let key = (event.get_queue(), event.get_aggregate_type(), event.get_aggregate_id());
    let message =
        (event.get_event_type(), event.get_payload(), event.get_content_type(), event.get_destination());
    format!("{key:?} {message:?} {headers:?} {:?}", (event.get_max_retries(), event.get_priority()))
}

#[tokio::test]
async fn values_are_stored_unchanged_in_any_session() -> Result<()> {
    let (mut admin, mut producer) = source(shared()).await?;
    execute(&mut producer, UNUSUAL_SESSION).await?;
    if *shared().flavor() == Flavor::MariaDb {
        execute(&mut producer, "SET sql_mode = CONCAT(@@sql_mode, ',EMPTY_STRING_IS_NULL')").await?;
    }
    let text = r#"é 📦 \ ' " ? "#;
    let events = || {
        [
            NewEvent::new(text, text)
                .queue(text)
                .event_type(text)
                .destination(text)
                .header("a", text)
                .json(text)
                .unwrap(),
            NewEvent::new("t".repeat(255), "📦".repeat(256))
                .priority(i16::MIN)
                .max_retries(i32::MAX.unsigned_abs()),
            order().bytes([0, 0xff, 0x80]).content_type(text),
            order().bytes([]),
        ]
    };
    enqueue_all(&mut producer, events()).await?;
    // Each column's cached parameter must also accept a value after NULL, and the reverse.
    for event in events().into_iter().rev().chain(events()) {
        enqueue(&mut producer, event).await?;
    }
    let expected = events().into_iter().chain(events().into_iter().rev()).chain(events());
    execute(&mut admin, UNUSUAL_SESSION).await?;
    let found: Vec<_> = enqueued(&mut admin).await?.iter().map(content).collect();
    assert_eq!(found, expected.map(|event| content(&event)).collect::<Vec<_>>());
    Ok(())
}

#[tokio::test]
async fn a_delay_is_rounded_up_to_seconds() -> Result<()> {
    let (mut admin, mut producer) = source(shared()).await?;
    let delays =
        [0, 1, 1_000_000_000, 1_000_000_001].map(Duration::from_nanos).into_iter().chain([MAX_DELAY]);
    enqueue_all(&mut producer, delays.map(|delay| order().delay(delay))).await?;
    let seconds: Vec<_> =
        enqueued(&mut admin).await?.iter().map(|event| event.get_delay().as_secs()).collect();
    assert_eq!(seconds, [0, 1, 1, 2, MAX_DELAY.as_secs()]);
    Ok(())
}

#[tokio::test]
async fn an_outbox_in_another_database_shares_the_transaction() -> Result<()> {
    let own = shared().create_database().await?;
    let (mut connection, name) = (shared().connect(&own).await?, format!("{own}`.\"?"));
    let quoted = format!("`{}`", name.replace('`', "``"));
    execute(&mut connection, &format!("CREATE DATABASE {quoted}; USE {quoted}; {TABLES} USE {own}")).await?;
    let outbox = Outbox::in_schema(&name)?;
    let mut tx = connection.begin().await?;
    outbox.enqueue(&mut tx, order()).await?;
    tx.rollback().await?;
    let mut tx = connection.begin().await?;
    outbox.enqueue_all(&mut tx, [order(), order().idempotency_key("paid")]).await?;
    assert!(matches!(enqueue(&mut tx, order()).await, Err(EnqueueError::Database(_))));
    tx.commit().await?;
    assert_eq!(number(&mut connection, &format!("SELECT count(*) FROM {quoted}.outbox_tasks")).await?, 2);
    Ok(())
}

#[tokio::test]
async fn batches_stay_within_the_limits_of_the_server() -> Result<()> {
    let server = MySql::start(&["--max-allowed-packet=2M", "--max-prepared-stmt-count=8"])?;
    let (mut admin, mut producer) = source(&server).await?;
    let headers = || (0..64).map(|n| (format!("h{n}"), "x".repeat(4096)));
    // One statement can have 65,535 parameters. The headers and the payloads each exceed a packet.
    let mut events: Vec<_> = (0..6000).map(|_| order()).collect();
    events.extend((0..9).map(|_| order().headers(headers())));
    events.extend((0..3).map(|_| order().bytes(vec![7; 1500 << 10])));
    let mut expected: Vec<_> = enqueue_all(&mut producer, events).await?;
    for size in 2..12 {
        expected.extend(enqueue_all(&mut producer, (0..size).map(|_| order())).await?);
    }
    let ids = sqlx::query_scalar("SELECT CAST(id AS BINARY) FROM outbox_tasks ORDER BY seq");
    let ids: Vec<Vec<u8>> = ids.fetch_all(&mut admin).await?;
    assert!(ids.into_iter().eq(expected.iter().map(|outcome| outcome.id().to_string().into_bytes())));
    Ok(())
}

/// The protocol splits a statement of 16 MiB into several packets.
#[tokio::test]
async fn the_largest_payload_is_stored_whole() -> Result<()> {
    let (mut admin, mut producer) = source(shared()).await?;
    enqueue(&mut producer, order().bytes(vec![b'x'; MAX_PAYLOAD_BYTES])).await?;
    let whole = format!("SELECT count(*) FROM outbox_tasks WHERE payload = REPEAT('x', {MAX_PAYLOAD_BYTES})");
    assert_eq!(number(&mut admin, &whole).await?, 1);
    Ok(())
}

#[tokio::test]
async fn the_testing_crate_reads_back_every_field_and_plain_inserts() -> Result<()> {
    let pool = MySqlPool::connect(&shared().url(&shared().create_database().await?)).await?;
    create_tables(&pool).await?;
    create_tables(&pool).await?;
    check_round_trip(&pool).await?;
    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, idempotency_key, queue, priority)
                  VALUES ('Order', '7', 'paid', NULL, NULL)";
    sqlx::query(insert).execute(&pool).await?;
    let event = enqueued(&pool).await?.pop().unwrap();
    assert_eq!((event.get_queue(), event.get_idempotency_key()), ("default", Some("paid")));
    Ok(())
}

#[tokio::test]
async fn a_job_can_be_neither_cancelled_nor_rescheduled() -> Result<()> {
    let (mut admin, mut producer) = source(shared()).await?;
    let mut tx = producer.begin().await?;
    let id = enqueue(&mut tx, NewEvent::keyless().event_type("remind")).await?.id();
    assert!(matches!(cancel_job(&mut tx, id).await, Err(EnqueueError::JobInSource)));
    assert!(matches!(reschedule_job(&mut tx, id, MAX_DELAY).await, Err(EnqueueError::JobInSource)));
    tx.commit().await?;
    assert_eq!(enqueued(&mut admin).await?[0].get_delay(), Duration::ZERO);
    Ok(())
}
