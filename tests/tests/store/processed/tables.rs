//! Tests creating, naming and purging the consumer's tables, and writing to them with plain SQL.

use std::time::Duration;

use processed_events::{Engine, Outcome, ProcessedEvents, SeqGuard};
use tokio::task::JoinSet;

use super::client::{Client, Database, Driver, LIBRARIES, Library};
use crate::guide::{CONSUMER_GUIDE, sql_blocks};

const DAY: Duration = Duration::from_secs(24 * 3600);

// The INSERT statements that a consumer might run if it does not use the crate. Both set the timestamp
// explicitly.
const POSTGRES: &str = "INSERT INTO processed_events (event_id, processed_at) VALUES ('billing/e1', NOW()) ON CONFLICT (event_id) DO NOTHING";
const SQLITE: &str = "INSERT INTO processed_events (event_id, processed_at) \
    VALUES ('billing/e1', CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)) ON CONFLICT (event_id) DO NOTHING";

/// Returns the first SQL block in docs/consuming.md that contains `part`.
pub(super) fn guide_sql(part: &str) -> &'static str {
    sql_blocks(CONSUMER_GUIDE).find(|block| block.contains(part)).expect(part)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_sql_and_the_crate_detect_each_others_duplicates() {
    for db in Database::all().await {
        let statement = db.dialect(POSTGRES, SQLITE);
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.execute("DELETE FROM processed_events").await.unwrap();
            for _ in 0..2 {
                client.execute(statement).await.unwrap();
            }
            assert_eq!(client.once("e1").await.unwrap(), Outcome::Duplicate);
            assert_eq!(client.once("e2").await.unwrap(), Outcome::First);
            client.execute(&statement.replace("e1", "e2")).await.unwrap();
            assert_eq!(client.number("SELECT count(*) FROM processed_events").await, 2);
            // Plain SQL and the crate must both store the current time, in the same format.
            let spread = db.dialect(
                "SELECT count(*) FROM processed_events WHERE processed_at NOT BETWEEN now() - interval '1 min' AND now()",
                "SELECT count(*) FROM processed_events WHERE processed_at NOT BETWEEN (julianday('now') - 2440587.5) * 86400000 - 60000 AND (julianday('now') - 2440587.5) * 86400000",
            );
            assert_eq!(client.number(spread).await, 0);
        }
    }
}

/// The table rejects ids that would break deduplication, and timestamps that would stop a row from ever being
/// purged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn constraints_reject_invalid_ids_and_timestamps() {
    for db in Database::all().await {
        let mut client = db.connect(Library::Sqlx).await;
        let values: &[&str] = if db.is_postgres() {
            &["('', now())", "(NULL, now())", "('a', NULL)"]
        } else {
            &["('', 1)", "(NULL, 1)", "('a', NULL)", "(x'61', 1)", "('a', CURRENT_TIMESTAMP)", "('a', 1.5)"]
        };
        for value in values {
            let insert = format!(
                "INSERT INTO processed_events (event_id, processed_at) VALUES {value} ON CONFLICT (event_id) DO NOTHING"
            );
            assert!(client.execute(&insert).await.is_err(), "{value}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_migrations_succeed() {
    for db in Database::all().await {
        for round in 0..10 {
            let table = format!("round_{round}");
            let mut all = JoinSet::new();
            for n in 0..6 {
                let mut client = db.connect(LIBRARIES[n % 2]).await;
                let table = table.clone();
                all.spawn(async move { client.migrate(&table).await });
            }
            for migrated in all.join_all().await {
                migrated.unwrap();
            }
            let mut client = db.connect(Library::Sqlx).await;
            let indexes = db.dialect("pg_indexes WHERE indexname", "sqlite_master WHERE name");
            let index = format!("SELECT count(*) FROM {indexes} = '{table}_processed_at'");
            assert_eq!(client.number(&index).await, 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrating_an_existing_table_waits_for_no_transaction() {
    for db in Database::all().await {
        let mut running = db.connect(Library::Sqlx).await;
        running.migrate_guard().await.unwrap();
        running.begin(db.begin()).await.unwrap();
        assert!(running.once("e").await.unwrap().is_first());
        running.migrate("another_table").await.unwrap();
        for library in LIBRARIES {
            let mut starting = db.connect(library).await;
            starting
                .execute(db.dialect("SET lock_timeout = '60s'", "PRAGMA busy_timeout = 0"))
                .await
                .unwrap();
            starting.migrate("processed_events").await.unwrap();
            starting.migrate_guard().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_creates_only_what_is_missing_and_permitted() {
    const INDEXES: &str = "SELECT count(*) FROM pg_indexes WHERE tablename = 'processed_events'";
    for library in LIBRARIES {
        for db in Database::all().await.into_iter().filter(Database::is_postgres) {
            let mut client = db.connect(library).await;
            for (change, indexes) in [
                ("ALTER INDEX processed_events_processed_at RENAME TO by_time", 2),
                // This built-in role owns nothing.
                ("REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC; SET ROLE pg_monitor", 2),
                ("RESET ROLE; DROP INDEX by_time; SET ROLE pg_monitor", 1),
                ("RESET ROLE", 2),
                // A consumer with its own schema must not share the table of another.
                ("CREATE SCHEMA billing; SET search_path = billing, public", 4),
            ] {
                client.execute(change).await.unwrap();
                client.migrate("processed_events").await.expect(change);
                client.migrate_guard().await.expect(change);
                assert_eq!(client.number(INDEXES).await, indexes, "{change}");
            }
        }
    }
}

/// Uses table and schema names that need quoting. These tables must be independent of the default table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_tables_are_independent() {
    let longest = "the_name_of_this_table_has_the_limit_of_50_bytes__";
    for db in Database::all().await {
        let schema = db.dialect("CREATE SCHEMA \"my \"\"schema\"", "ATTACH ':memory:' AS \"my \"\"schema\"");
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            for name in ["Billing.\"pro'ce\\ss$$ed", longest] {
                let mut client = db.connect(library).await;
                if !db.is_postgres() || (round == 0 && name != longest) {
                    client.execute(schema).await.unwrap();
                }
                assert_eq!(client.once("e").await.unwrap().is_first(), round == 0 && name != longest);
                for schema in [None, Some("my \"schema")] {
                    let outcomes =
                        client.record_twice_in(schema, name, uuid::Uuid::from_u128(round as u128)).await;
                    assert_eq!(outcomes.unwrap(), [Outcome::First, Outcome::Duplicate], "{name}");
                }
            }
        }
    }
}

/// Inserts `rows` ids that were processed `hours` ago, according to the database's clock.
async fn fill(client: &mut Client, db: &Database, name: &str, rows: u32, hours: u32) {
    let insert = if db.is_postgres() {
        format!(
            "INSERT INTO processed_events SELECT 'billing/{name}' || n, now() - interval '{hours} hours' FROM generate_series(1, {rows}) n"
        )
    } else {
        format!(
            "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {rows})
             INSERT INTO processed_events SELECT 'billing/{name}' || n,
                 CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) - {hours} * 3600000 FROM n"
        )
    };
    client.execute(&insert).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_deletes_only_expired_rows() {
    for db in Database::all().await {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.execute("DELETE FROM processed_events").await.unwrap();
            fill(&mut client, &db, "old", 250, 25).await;
            fill(&mut client, &db, "young", 30, 23).await;
            fill(&mut client, &db, "new", 5, 0).await;
            assert_eq!(client.purge(10 * DAY, 100).await.unwrap(), 0);
            assert_eq!(client.purge(DAY, 100).await.unwrap(), 250);
            assert_eq!(client.purge(DAY, 100).await.unwrap(), 0);
            assert_eq!(client.number("SELECT count(*) FROM processed_events").await, 35);
            assert_eq!(client.once("old1").await.unwrap(), Outcome::First);
            assert_eq!(client.once("young1").await.unwrap(), Outcome::Duplicate);
            // The purge also terminates when the row count is a multiple of the batch size.
            assert_eq!(client.purge(DAY / 2, 15).await.unwrap(), 30);
            let error = client.purge(DAY, 0).await.unwrap_err().to_string();
            assert_eq!(error, "batch: must be 1 to 100000 rows");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_keeps_the_unexpired_rows_of_a_partitioned_table() {
    const PARTITION: &str = "DROP TABLE processed_events;
        CREATE TABLE processed_events (event_id text PRIMARY KEY, processed_at timestamptz) PARTITION BY HASH (event_id);
        CREATE TABLE even PARTITION OF processed_events FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE odd PARTITION OF processed_events FOR VALUES WITH (MODULUS 2, REMAINDER 1)";
    for db in Database::all().await.into_iter().filter(Database::is_postgres) {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.execute(PARTITION).await.unwrap();
            client.migrate("processed_events").await.unwrap();
            // With an odd number, an expired row has the same ctid as an unexpired row of the other partition.
            fill(&mut client, &db, "old", 51, 25).await;
            fill(&mut client, &db, "new", 50, 0).await;
            assert_eq!(client.purge(DAY, 20).await.unwrap(), 51);
            assert_eq!(
                client
                    .number("SELECT count(*) FROM processed_events WHERE event_id LIKE 'billing/new%'")
                    .await,
                50
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_purge_sql_works() {
    let on_postgres = guide_sql("-- PostgreSQL\nDELETE FROM processed_events");
    let on_sqlite = guide_sql("-- SQLite\nDELETE FROM processed_events");
    for db in Database::all().await {
        let mut client = db.connect(Library::Sqlx).await;
        client.execute("DELETE FROM processed_events").await.unwrap();
        fill(&mut client, &db, "old", 1100, 24 * 30 + 1).await;
        fill(&mut client, &db, "young", 5, 24 * 30 - 1).await;
        for left in [105, 5, 5] {
            client.execute(db.dialect(on_postgres, on_sqlite)).await.unwrap();
            assert_eq!(client.number("SELECT count(*) FROM processed_events").await, left);
        }
    }
}

/// A purge skips rows that another purge has locked. If a consumer processes an id that is being purged, the
/// consumer waits for the purge and then gets `First`.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn purges_share_the_work_and_consumers_wait_for_them() {
    for db in Database::all().await.into_iter().filter(Database::is_postgres) {
        let (mut a, mut b) = (db.connect(Library::Sqlx).await, db.connect(Library::Native).await);
        fill(&mut a, &db, "old", 100, 25).await;
        // Fail instead of hanging if the purge waits for the locked rows.
        b.execute("SET lock_timeout = '10s'").await.unwrap();
        a.begin("BEGIN; DELETE FROM processed_events WHERE event_id IN ('billing/old1', 'billing/old2')")
            .await
            .unwrap();
        assert_eq!(b.purge(DAY, 10).await.unwrap(), 98);
        let mut c = db.connect(Library::Sqlx).await;
        let waiting = tokio::spawn(async move { c.once("old1").await });
        b.until_waiting(1).await;
        a.end("COMMIT").await.unwrap();
        assert_eq!(waiting.await.unwrap().unwrap(), Outcome::First);
    }
}

const PURGE_POSTGRES: &str = include_str!("../../../../crates/processed-events/src/sql/postgres_purge.sql");
const PURGE_SQLITE: &str = include_str!("../../../../crates/processed-events/src/sql/sqlite_purge.sql");

/// If only a few rows of a large table have expired, a purge must find them without scanning the whole table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_finds_old_rows_by_the_index() {
    for db in Database::all().await {
        let mut client = db.connect(Library::Sqlx).await;
        fill(&mut client, &db, "young", 20_000, 1).await;
        fill(&mut client, &db, "old", 50, 25).await;
        let plan: Vec<String> = match &mut client.driver {
            Driver::SqlxPostgres(connection) => {
                sqlx::raw_sql("ANALYZE processed_events").execute(&mut **connection).await.unwrap();
                let purge = format!("EXPLAIN {}", PURGE_POSTGRES.replace("{table}", "processed_events"));
                let explain = sqlx::query_scalar(sqlx::AssertSqlSafe(purge)).bind(24 * 3600 * 1_000_000_i64);
                explain.bind(1000_i64).fetch_all(&mut **connection).await.unwrap()
            }
            Driver::SqlxSqlite(connection) => {
                let purge =
                    format!("EXPLAIN QUERY PLAN {}", PURGE_SQLITE.replace("{table}", "processed_events"));
                let explain = sqlx::query_as(sqlx::AssertSqlSafe(purge)).bind(24 * 3600 * 1000_i64);
                let rows: Vec<(i64, i64, i64, String)> =
                    explain.bind(1000_i64).fetch_all(&mut **connection).await.unwrap();
                rows.into_iter().map(|row| row.3).collect()
            }
            _ => unreachable!("the client was opened with sqlx"),
        };
        let plan = plan.join("\n");
        let (index, scan) = ("processed_events_processed_at", db.dialect("Seq Scan", "SCAN"));
        assert!(plan.contains(index) && !plan.contains(scan), "{plan}");
    }
}

/// Runs the script that `ProcessedEvents::sql` returns, as a migration tool would.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_printed_migration_makes_the_same_table() {
    for db in Database::all().await {
        let engine = if db.is_postgres() { Engine::Postgres } else { Engine::Sqlite };
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.execute("DROP TABLE processed_events; DROP TABLE IF EXISTS billing_seqs").await.unwrap();
            let missing = client.once("e").await.unwrap_err();
            assert!(
                !missing.is_try_again() && missing.to_string().starts_with("database operation failed"),
                "{missing}"
            );
            for _ in 0..2 {
                client.execute(&ProcessedEvents::default().sql(engine)).await.unwrap();
                client.execute(&SeqGuard::for_consumer("billing").unwrap().sql(engine)).await.unwrap();
            }
            client.migrate("processed_events").await.unwrap();
            assert!(client.once("e").await.unwrap().is_first());
            assert!(client.advance("a", 1).await.unwrap().is_in_order());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_uuid_column_is_reported_with_the_statement_that_converts_it() {
    const ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";
    let existing = format!(
        "DROP TABLE processed_events;
         CREATE TABLE processed_events (event_id uuid PRIMARY KEY, processed_at timestamptz DEFAULT now());
         INSERT INTO processed_events VALUES ('{ID}')"
    );
    for db in Database::all().await.into_iter().filter(Database::is_postgres) {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.execute(&existing).await.unwrap();
            let error = client.once(ID).await.unwrap_err().to_string();
            assert_eq!(client.first_of(&[ID.to_owned()]).await.unwrap_err().to_string(), error);
            let (_, fix) = error.rsplit_once(": ").unwrap();
            assert_eq!(format!("-- PostgreSQL\n{};\n", fix.replace('"', "")), guide_sql("ALTER event_id"));

            client.execute(fix).await.unwrap();
            assert_eq!(client.once(ID).await.unwrap(), Outcome::Duplicate);
            assert_eq!(client.once("e1").await.unwrap(), Outcome::First);
            client.execute("INSERT INTO processed_events VALUES (gen_random_uuid())").await.unwrap();
        }
    }
}
