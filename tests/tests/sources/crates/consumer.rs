//! Tests `processed-events` where MySQL differs from the other databases.

use std::time::Duration;

use anyhow::Result;
use outbox_tests::mysql::{Flavor, shared};
use processed_events::Arrival::{InOrder, OutOfOrder};
use processed_events::Outcome::{Duplicate, First};
use processed_events::{MAX_KEY_BYTES, ProcessedError, ProcessedEvents, SeqGuard};
use sqlx::Connection;
use tokio::task::JoinSet;

use super::client::{Client, Database, UNUSUAL_SESSION};

const DAY: Duration = Duration::from_hours(24);

/// Inserts `rows` ids that were processed `hours` ago.
async fn fill(client: &mut Client, prefix: &str, rows: u32, hours: u32) -> Result<()> {
    let row = |n| format!("('billing/{prefix}{n}', UTC_TIMESTAMP(6) - INTERVAL {hours} HOUR)");
    let rows: Vec<_> = (0..rows).map(row).collect();
    Ok(client.execute(&format!("INSERT INTO processed_events VALUES {}", rows.join(","))).await?)
}

#[tokio::test]
async fn similar_ids_and_keys_stay_distinct_in_any_session() -> Result<()> {
    let db = Database::new().await;
    let (mut unusual, mut usual) = (db.client().await, db.client().await);
    unusual.execute(UNUSUAL_SESSION).await?;
    unusual.migrate_guard().await?;
    let long = |last| format!("{}{last}", "é".repeat(507));
    let ids = ["a", "A", "a ", "á", "📦", "🎁", "1", "01", &long("ab"), &long("ac")];
    for (client, outcome, arrival) in
        [(&mut unusual, First, InOrder), (&mut usual, Duplicate, OutOfOrder { last: 1 })]
    {
        for id in ids {
            assert_eq!((client.once(id).await?, client.advance(id, 1).await?), (outcome, arrival), "{id}");
        }
    }
    // Either part of a key can have the whole length.
    let guard = SeqGuard::for_consumer("billing")?;
    let mut tx = unusual.pool.begin().await?;
    for last in ["a", "b"] {
        let longest = "x".repeat(MAX_KEY_BYTES - 1) + last;
        assert_eq!(guard.advance(&mut tx, &longest, "", i64::MIN).await?, InOrder);
        assert_eq!(guard.advance(&mut tx, "", &longest, i64::MAX).await?, InOrder);
    }
    // These are the longest type with a store's name, and the longest id with a tenant's.
    let (aggregate_type, aggregate_id) = (&"x".repeat(64 + 255), &"x".repeat(64 + 1024));
    assert_eq!(guard.advance(&mut tx, aggregate_type, aggregate_id, 1).await?, InOrder);
    Ok(())
}

#[tokio::test]
async fn a_stale_snapshot_hides_no_id_and_no_seq() -> Result<()> {
    let db = Database::new().await;
    let (mut stale, mut other) = (db.client().await, db.client().await);
    other.migrate_guard().await?;
    if *shared().flavor() == Flavor::MariaDb {
        // This is the default since MariaDB 11.6.2.
        stale.execute("SET innodb_snapshot_isolation = ON").await?;
        stale.begin("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        assert_eq!(other.advance("1", 1).await?, InOrder);
        assert!(stale.advance("1", 2).await.unwrap_err().is_try_again());
        stale.end("ROLLBACK").await?;
        stale.execute("SET innodb_snapshot_isolation = OFF").await?;
    }
    assert_eq!(other.advance("1", 2).await?, InOrder);
    stale.begin("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
    assert_eq!((other.once("e").await?, other.advance("1", 7).await?), (First, InOrder));
    assert_eq!((stale.once("e").await?, stale.advance("1", 5).await?), (Duplicate, OutOfOrder { last: 7 }));
    Ok(())
}

#[tokio::test]
async fn an_open_transaction_blocks_only_its_own_ids_and_keys() -> Result<()> {
    let db = Database::new().await;
    let (mut open, mut other) = (db.client().await, db.client().await);
    open.migrate_guard().await?;
    fill(&mut open, "old", 20, 25).await?;
    // The first row after the expired ones must be the uncommitted one, which a range scan would wait for.
    open.execute("INSERT INTO processed_events VALUES ('billing/b', '2999-01-01')").await?;
    assert_eq!(open.advance("b", 5).await?, InOrder);
    open.begin("BEGIN").await?;
    assert_eq!((open.once("b").await?, open.advance("b", 5).await?), (Duplicate, OutOfOrder { last: 5 }));
    assert_eq!((open.once("d").await?, open.advance("d", 5).await?), (First, InOrder));

    other.execute("SET innodb_lock_wait_timeout = 1").await?;
    other.migrate().await?;
    // Nearly all rows have expired, so a scan would be the cheapest plan.
    assert_eq!(other.purge(DAY, 100).await?, 20);
    for neighbour in ["a", "c", "e"] {
        assert_eq!((other.once(neighbour).await?, other.advance(neighbour, 1).await?), (First, InOrder));
    }
    assert!(other.once("d").await.unwrap_err().is_try_again());
    Ok(())
}

/// Both waiting transactions get a shared lock on the removed row, and then both need an exclusive one.
#[tokio::test]
async fn the_deadlock_after_a_rollback_is_retryable() -> Result<()> {
    let db = Database::new().await;
    let mut first = db.client().await;
    first.begin("BEGIN").await?;
    assert_eq!(first.once("e").await?, First);
    let mut waiting = JoinSet::new();
    for _ in 0..2 {
        let client = db.client().await;
        waiting.spawn(async move {
            loop {
                let mut tx = client.pool.begin().await?;
                match processed_events::once(&mut tx, "billing", "e").await {
                    Err(error) if error.is_try_again() => {}
                    outcome => return tx.commit().await.map_err(ProcessedError::from).and(outcome),
                }
            }
        });
    }
    db.client().await.until_waiting(2).await;
    first.end("ROLLBACK").await?;
    let outcomes = waiting.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    assert!(outcomes.contains(&First) && outcomes.contains(&Duplicate), "{outcomes:?}");
    Ok(())
}

/// The server ends the transaction that loses a deadlock, and would commit each further statement by itself.
#[tokio::test]
async fn nothing_is_recorded_in_a_transaction_that_a_deadlock_has_ended() -> Result<()> {
    let db = Database::new().await;
    let (mut a, mut b) = (db.client().await, db.client().await);
    a.migrate_guard().await?;
    for (client, id) in [(&mut a, "a"), (&mut b, "b")] {
        client.begin("BEGIN").await?;
        assert_eq!(client.once(id).await?, First);
    }
    let (mut loser, mut winner) = match tokio::join!(a.once("b"), b.once("a")) {
        (Err(error), Ok(First)) if error.is_try_again() => (a, b),
        (Ok(First), Err(error)) if error.is_try_again() => (b, a),
        outcomes => panic!("{outcomes:?}"),
    };
    winner.end("ROLLBACK").await?;
    for result in [
        loser.once("c").await.map(drop),
        loser.first_of(&["c".to_owned()]).await.map(drop),
        loser.advance("c", 1).await.map(drop),
    ] {
        assert!(matches!(result, Err(ProcessedError::Invalid { field: "tx", .. })), "{result:?}");
    }
    loser.end("ROLLBACK").await?;
    assert_eq!((loser.once("c").await?, loser.advance("c", 1).await?), (First, InOrder));
    Ok(())
}

#[tokio::test]
async fn a_purge_deletes_only_expired_rows_in_any_time_zone() -> Result<()> {
    let db = Database::new().await;
    let mut client = db.client().await;
    client.execute("SET time_zone = '-12:00'").await?;
    assert_eq!(client.once("new").await?, First);
    client.execute(UNUSUAL_SESSION).await?;
    fill(&mut client, "öld", 1250, 25).await?;
    fill(&mut client, "young", 30, 23).await?;
    assert_eq!(client.purge(processed_events::MAX_HORIZON, 100).await?, 0);
    assert_eq!(client.purge(DAY, 1100).await?, 1250);
    // The purge also ends if the row count is a multiple of the batch size.
    assert_eq!(client.purge(DAY / 4, 15).await?, 30);
    assert_eq!(client.once("new").await?, Duplicate);
    Ok(())
}

#[tokio::test]
async fn a_purge_keeps_an_id_that_was_recorded_again_since_its_snapshot() -> Result<()> {
    let db = Database::new().await;
    let (mut stale, mut other) = (db.client().await, db.client().await);
    fill(&mut other, "old", 2, 25).await?;
    stale.begin("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
    assert_eq!((other.purge(DAY, 1).await?, other.once("old0").await?), (2, First));
    match stale.purge(DAY, 2).await {
        Err(error) if error.is_try_again() => {}
        purged => assert_eq!(purged?, 0),
    }
    Ok(())
}

#[tokio::test]
async fn migrate_refuses_an_open_transaction_and_commits_nothing() -> Result<()> {
    let db = Database::new().await;
    let mut client = db.client().await;
    let assert_refused = |result: Result<(), ProcessedError>| {
        let error = result.unwrap_err().to_string();
        assert!(error.starts_with("connection: cannot migrate in an open transaction"), "{error}");
    };
    let mut tx = client.pool.begin().await?;
    assert_refused(SeqGuard::for_consumer("billing")?.migrate(&mut tx).await);
    tx.rollback().await?;
    for begin in ["BEGIN", "SET autocommit = 0"] {
        client.execute(begin).await?;
        fill(&mut client, "pending", 1, 0).await?;
        // One table exists, and the other does not.
        assert_refused(client.migrate().await);
        assert_refused(client.migrate_guard().await);
        assert_eq!(client.number("SELECT count(*) FROM processed_events").await, 1);
        client.execute("ROLLBACK").await?;
    }
    // Without pending work, autocommit can stay off.
    for _ in 0..2 {
        client.migrate().await?;
        client.migrate_guard().await?;
    }
    assert_eq!(client.number("SELECT count(*) FROM processed_events").await, 0);
    Ok(())
}

#[tokio::test]
async fn concurrent_migrations_create_a_table_with_any_name() -> Result<()> {
    let db = Database::new().await;
    let schema = format!("{}`.\"?", db.name);
    db.client().await.execute(&format!("CREATE DATABASE `{}`", schema.replace('`', "``"))).await?;
    for name in ["Billing.`pro'ce\\ss?ed".to_owned(), "x".repeat(50)] {
        let table = ProcessedEvents::in_schema(&schema, &name)?;
        let mut consumers = JoinSet::new();
        for _ in 0..6 {
            // This connection has no default database.
            let (table, mut connection) = (table.clone(), shared().connect("").await?);
            consumers.spawn(async move {
                table.migrate(&mut connection).await?;
                let mut tx = connection.begin().await?;
                let outcome = table.once(&mut tx, "billing", "e").await;
                tx.commit().await.map_err(ProcessedError::from).and(outcome)
            });
        }
        let outcomes = consumers.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        assert_eq!(outcomes.iter().filter(|outcome| outcome.is_first()).count(), 1);
        assert_eq!(table.purge(&mut shared().connect("").await?, Duration::ZERO, 10).await?, 1);
    }
    Ok(())
}

#[tokio::test]
async fn printed_migrations_serve_a_user_that_cannot_create_tables() -> Result<()> {
    let db = Database::new().await;
    let (mut admin, user) = (db.client().await, &db.name);
    let tables =
        [ProcessedEvents::default().mysql_sql(), SeqGuard::for_consumer("billing")?.mysql_sql()].concat();
    admin
        .execute(&format!(
            "DROP TABLE processed_events; {tables} {tables} CREATE USER {user};
             GRANT SELECT, INSERT ON processed_events TO {user}; GRANT SELECT, INSERT, UPDATE ON billing_seqs TO {user}"
        ))
        .await?;
    let mut client = Client::connect(&shared().url_as(user, user)).await;
    client.migrate().await?;
    client.migrate_guard().await?;
    assert_eq!((client.once("e").await?, client.once("e").await?), (First, Duplicate));
    assert_eq!(client.advance("1", 1).await?, InOrder);

    admin.execute("DROP TABLE processed_events").await?;
    assert!(matches!(client.once("e").await, Err(ProcessedError::Database(_))));
    Ok(())
}

#[tokio::test]
async fn migrate_refuses_an_existing_table_that_could_lose_events() -> Result<()> {
    let mut client = Database::new().await.client().await;
    for definition in [
        "(event_id VARCHAR(1024) CHARACTER SET latin1 PRIMARY KEY)",
        "(event_id VARBINARY(16) PRIMARY KEY)",
        "(event_id VARBINARY(1024))",
        "(event_id VARBINARY(1024), PRIMARY KEY (event_id(900))) ENGINE = MyISAM",
    ] {
        client
            .execute(&format!("DROP TABLE processed_events; CREATE TABLE processed_events {definition}"))
            .await?;
        let error = client.migrate().await.expect_err(definition).to_string();
        assert!(error.starts_with("table: `processed_events` exists, but could lose events"), "{error}");
    }
    Ok(())
}
