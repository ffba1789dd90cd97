//! Tests `processed-events` where MySQL differs from the other databases.

use std::time::Duration;

use anyhow::Result;
use outbox_tests::mysql::{Flavor, shared};
use processed_events::Arrival::{InOrder, OutOfOrder};
use processed_events::Outcome::{Duplicate, First};
use processed_events::{MAX_KEY_BYTES, ProcessedError, ProcessedEvents, SeqGuard};
use sqlx::{Connection, MySqlConnection};
use tokio::task::JoinSet;

use super::client::{Client, Database, UNUSUAL_SESSION};

const DAY: Duration = Duration::from_hours(24);

/// Inserts `rows` ids that were processed `hours` ago.
async fn fill(client: &mut Client, prefix: &str, rows: u32, hours: u32) -> Result<()> {
    let row = |n| format!("('{prefix}{n}', UTC_TIMESTAMP(6) - INTERVAL {hours} HOUR)");
    let rows: Vec<_> = (0..rows).map(row).collect();
    Ok(client.execute(&format!("INSERT INTO processed_events VALUES {}", rows.join(","))).await?)
}

#[tokio::test]
async fn similar_ids_and_keys_stay_distinct_in_any_session() -> Result<()> {
    let db = Database::new().await;
    let (mut unusual, mut usual) = (db.client().await, db.client().await);
    unusual.execute(UNUSUAL_SESSION).await?;
    unusual.migrate_guard().await?;
    let long = |last| format!("{}{last}", "é".repeat(511));
    let ids = ["a", "A", "a ", "á", "📦", "🎁", "1", "01", &long("ab"), &long("ac")];
    for (client, outcome, arrival) in
        [(&mut unusual, First, InOrder), (&mut usual, Duplicate, OutOfOrder { last: 1 })]
    {
        for id in ids {
            assert_eq!((client.once(id).await?, client.advance(id, 1).await?), (outcome, arrival), "{id}");
        }
    }
    // Either part of a key can have the whole length.
    let guard = SeqGuard::default();
    for last in ["a", "b"] {
        let longest = "x".repeat(MAX_KEY_BYTES - 1) + last;
        assert_eq!(guard.advance(&mut unusual.0, &longest, "", i64::MIN).await?, InOrder);
        assert_eq!(guard.advance(&mut unusual.0, "", &longest, i64::MAX).await?, InOrder);
    }
    // These are the longest type with a store's name, and the longest id with a tenant's.
    let (aggregate_type, aggregate_id) = (&"x".repeat(64 + 255), &"x".repeat(64 + 1024));
    assert_eq!(guard.advance(&mut unusual.0, aggregate_type, aggregate_id, 1).await?, InOrder);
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
        stale.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        assert_eq!(other.advance("1", 1).await?, InOrder);
        assert!(stale.advance("1", 2).await.unwrap_err().is_try_again());
        stale.execute("ROLLBACK; SET innodb_snapshot_isolation = OFF").await?;
    }
    assert_eq!(other.advance("1", 2).await?, InOrder);
    stale.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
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
    open.execute("INSERT INTO processed_events VALUES ('b', '2999-01-01')").await?;
    assert_eq!(open.advance("b", 5).await?, InOrder);
    open.execute("BEGIN").await?;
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
    first.execute("BEGIN").await?;
    assert_eq!(first.once("e").await?, First);
    let mut waiting = JoinSet::new();
    for _ in 0..2 {
        let mut client = db.client().await;
        waiting.spawn(async move {
            loop {
                let mut tx = client.0.begin().await?;
                match processed_events::once(&mut tx, "e").await {
                    Err(error) if error.is_try_again() => {}
                    outcome => return tx.commit().await.map_err(ProcessedError::from).and(outcome),
                }
            }
        });
    }
    db.client().await.until_waiting(2).await;
    first.execute("ROLLBACK").await?;
    let outcomes = waiting.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    assert!(outcomes.contains(&First) && outcomes.contains(&Duplicate), "{outcomes:?}");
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
    stale.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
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
    let mut tx = client.0.begin().await?;
    assert_refused(SeqGuard::default().migrate(&mut tx).await);
    tx.rollback().await?;
    for begin in ["BEGIN", "SET autocommit = 0"] {
        client.execute(begin).await?;
        assert_eq!(client.once("pending").await?, First);
        // One table exists, and the other does not.
        assert_refused(client.migrate().await);
        assert_refused(client.migrate_guard().await);
        assert_eq!(client.once("pending").await?, Duplicate);
        client.execute("ROLLBACK").await?;
    }
    // Without pending work, autocommit can stay off.
    for _ in 0..2 {
        client.migrate().await?;
        client.migrate_guard().await?;
    }
    assert_eq!(client.once("pending").await?, First);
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
                table.once(&mut connection, "e").await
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
    let tables = [ProcessedEvents::default().mysql_sql(), SeqGuard::default().mysql_sql()].concat();
    admin
        .execute(&format!(
            "DROP TABLE processed_events; {tables} {tables} CREATE USER {user};
             GRANT INSERT ON processed_events TO {user}; GRANT SELECT, INSERT, UPDATE ON processed_seqs TO {user}"
        ))
        .await?;
    let mut client = Client(MySqlConnection::connect(&shared().url_as(user, user)).await?);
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

/// The warning is logged once per process, so the test starts itself again.
#[tokio::test]
async fn only_the_first_call_outside_a_transaction_logs_a_warning() -> Result<()> {
    const URL_VARIABLE: &str = "OUTBOX_TEST_AUTOCOMMIT_URL";
    const SEPARATOR: &str = "all transactions have ended";
    if let Ok(url) = std::env::var(URL_VARIABLE) {
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        let mut client = Client(MySqlConnection::connect(&url).await?);
        assert_eq!(processed_events::once(&mut client.0.begin().await?, "e").await?, First);
        for begin in ["BEGIN", "SET autocommit = 0"] {
            client.execute(begin).await?;
            assert_eq!(client.once("e").await?, First);
            client.execute("ROLLBACK; SET autocommit = 1").await?;
        }
        tracing::info!("{SEPARATOR}");
        assert_eq!((client.once("e").await?, client.once("e").await?), (First, Duplicate));
        return Ok(());
    }
    let url = shared().url(&Database::new().await.name);
    let mut command = std::process::Command::new(std::env::current_exe()?);
    let test = "consumer::only_the_first_call_outside_a_transaction_logs_a_warning";
    let output = command.args([test, "--nocapture"]).env(URL_VARIABLE, url).output()?;
    let log = String::from_utf8_lossy(&output.stderr);
    let warnings: Vec<_> =
        log.split(SEPARATOR).map(|part| part.matches("outside a transaction").count()).collect();
    assert!(output.status.success() && warnings == [0, 1], "{log}");
    Ok(())
}
