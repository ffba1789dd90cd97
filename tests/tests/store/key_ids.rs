//! Tests that every Rust driver returns and stores the id that its database gives an idempotency key.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use outbox_schema::{EnqueueStatement, Enqueued, NewEvent, Outbox};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use outbox_tests::postgres::shared;
use outbox_tests::process::wait_until;
use outbox_tests::released::restore;
use outbox_tests::sqlite_shell::shell;
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};
use tempfile::TempDir;
use uuid::Uuid;

use crate::enqueue::database;
use crate::vectors::{IdCase, vectors};

const POSTGRES_SOURCE: &str = include_str!("../../../migrations/postgres-source/0002_source.sql");
const SOURCE_1: &str = include_str!("../../../migrations/sqlite-source/0001_source.sql");
const SOURCE_2: &str = include_str!("../../../migrations/sqlite-source/0002_source.sql");

/// The first vector, whose offset is 0.
const KEY: &str = "invoice:123:send-email";
const RELEASED_ID: Uuid = uuid::uuid!("16eaf48c-094e-86b1-943e-b7ee0b31fd8c");

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Sqlx,
    SqlxBatch,
    /// tokio-postgres or rusqlite.
    Native,
    NativeBatch,
    Statement,
}

const CALLS: [Call; 5] = [Call::Sqlx, Call::SqlxBatch, Call::Native, Call::NativeBatch, Call::Statement];

fn event(queue: &str, key: &str) -> NewEvent {
    // The queue counts even if it is set after the key.
    NewEvent::new("Order", "101").idempotency_key(key).queue(queue)
}

/// Runs an [`EnqueueStatement`] and its query for the id.
macro_rules! run_statement {
    ($statement:expr, $connection:expr) => {{
        let statement = $statement;
        let insert = sqlx::query(AssertSqlSafe(statement.sql().to_owned()));
        let insert = statement.text_parameters().fold(insert, sqlx::query::Query::bind);
        let rows = insert.bind(statement.binary_parameter()).execute($connection).await?.rows_affected();
        let select = sqlx::query_scalar::<_, String>(AssertSqlSafe(statement.id_sql()));
        let select = statement.id_parameters().fold(select, sqlx::query::QueryScalar::bind);
        let id = select.fetch_one($connection).await?.parse()?;
        if statement.outcome(rows).is_duplicate() { Enqueued::Duplicate(id) } else { Enqueued::Inserted(id) }
    }};
}

async fn on_postgres(call: Call, url: &str, schema: &str, event: NewEvent) -> Result<Enqueued> {
    if matches!(call, Call::Native | Call::NativeBatch) {
        let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        let outbox = outbox_schema::tokio_postgres::Outbox::in_schema(schema)?;
        return Ok(match call {
            Call::Native => outbox.enqueue(&client, event).await?,
            _ => outbox.enqueue_all(&client, [event]).await?[0],
        });
    }
    let (mut connection, outbox) = (PgConnection::connect(url).await?, Outbox::in_schema(schema)?);
    Ok(match call {
        Call::Sqlx => outbox.enqueue(&mut connection, event).await?,
        Call::SqlxBatch => outbox.enqueue_all(&mut connection, [event]).await?[0],
        _ => run_statement!(EnqueueStatement::postgres(event)?.in_schema(schema)?, &mut connection),
    })
}

/// Attaches the file to a database that has another offset.
async fn on_sqlite(call: Call, file: &Path, event: NewEvent) -> Result<Enqueued> {
    let attach = format!("{SOURCE_2} ATTACH '{}' AS other", file.display());
    if matches!(call, Call::Native | Call::NativeBatch) {
        let connection = rusqlite::Connection::open_in_memory()?;
        connection.execute_batch(&attach)?;
        let outbox = outbox_schema::rusqlite::Outbox::in_schema("other")?;
        return Ok(match call {
            Call::Native => outbox.enqueue(&connection, event)?,
            _ => outbox.enqueue_all(&connection, [event])?[0],
        });
    }
    // An empty name is a temporary file. A connection to memory would attach only memory.
    let options = sqlx::sqlite::SqliteConnectOptions::new().filename("");
    let (mut connection, outbox) =
        (SqliteConnection::connect_with(&options).await?, Outbox::in_schema("other")?);
    sqlx::raw_sql(AssertSqlSafe(attach)).execute(&mut connection).await?;
    let enqueued = match call {
        Call::Sqlx => outbox.enqueue(&mut connection, event).await?,
        Call::SqlxBatch => outbox.enqueue_all(&mut connection, [event]).await?[0],
        _ => run_statement!(EnqueueStatement::sqlite(event)?.in_schema("other")?, &mut connection),
    };
    connection.close().await?;
    Ok(enqueued)
}

fn create_file(directory: &TempDir, script: &str) -> Result<PathBuf> {
    let file = directory.path().join(format!("{}.db", Uuid::now_v7()));
    let connection = rusqlite::Connection::open(&file)?;
    connection.execute_batch(&format!("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; {script}"))?;
    Ok(file)
}

fn id_in(file: &Path) -> Result<Uuid> {
    let connection = rusqlite::Connection::open(file)?;
    // This creates a second `sqlite_sequence`.
    connection.execute_batch("CREATE TEMP TABLE scratch (id INTEGER PRIMARY KEY AUTOINCREMENT)")?;
    Ok(outbox_schema::rusqlite::id_for_key(&connection, "default", KEY)?)
}

#[tokio::test]
async fn every_call_stores_the_ids_of_the_shared_vectors_on_postgres() -> Result<()> {
    let mut db = database(shared(), "my \"out box").await;
    let setup = r#"SET search_path = "my ""out box"; GRANT SELECT (id) ON outbox_tasks TO PUBLIC"#;
    sqlx::raw_sql(setup).execute(&mut db.owner).await?;
    for IdCase { queue, key, offset, id } in vectors().idempotent_ids {
        sqlx::query("INSERT INTO outbox_identity VALUES ($1)").bind(offset).execute(&mut db.owner).await?;
        for call in CALLS {
            for expected in [Enqueued::Inserted(id.parse()?), Enqueued::Duplicate(id.parse()?)] {
                let enqueued = on_postgres(call, &db.url, "my \"out box", event(&queue, &key)).await?;
                assert_eq!(enqueued, expected, "{call:?} {key:?} {offset}");
            }
            assert_eq!(
                db.column("DELETE FROM outbox_tasks RETURNING id::text").await,
                [id.as_str()],
                "{call:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_call_stores_the_ids_of_the_shared_vectors_in_a_postgres_source() -> Result<()> {
    let mut db = database(shared(), "public").await;
    let setup = format!(
        r#"CREATE SCHEMA "Acme"; SET search_path = "Acme"; {POSTGRES_SOURCE}
        GRANT USAGE ON SCHEMA "Acme" TO PUBLIC; GRANT INSERT ON outbox_tasks TO PUBLIC"#
    );
    sqlx::raw_sql(AssertSqlSafe(setup)).execute(&mut db.owner).await?;
    let grant = r#"GRANT SELECT (id_offset) ON "Acme".outbox_reader TO your_role"#;
    for call in CALLS {
        on_postgres(call, &db.url, "Acme", NewEvent::new("Order", "without a key")).await?;
        let error = on_postgres(call, &db.url, "Acme", event("default", KEY)).await.unwrap_err().to_string();
        assert!(call == Call::Statement || error.ends_with(grant), "{call:?}: {error}");
    }
    let grant = grant.replace("your_role", "PUBLIC");
    let setup = format!("{grant}; GRANT SELECT (id) ON outbox_tasks TO PUBLIC; TRUNCATE outbox_tasks");
    sqlx::raw_sql(AssertSqlSafe(setup)).execute(&mut db.owner).await?;
    for IdCase { queue, key, offset, id } in vectors().idempotent_ids {
        sqlx::query("UPDATE outbox_reader SET id_offset = $1").bind(offset).execute(&mut db.owner).await?;
        for call in CALLS {
            let enqueued = on_postgres(call, &db.url, "Acme", event(&queue, &key)).await?;
            assert_eq!(enqueued, Enqueued::Inserted(id.parse()?), "{call:?} {key:?} {offset}");
        }
        assert_eq!(
            db.column("DELETE FROM outbox_tasks RETURNING id::text").await,
            [id.as_str(); CALLS.len()]
        );
    }
    Ok(())
}

#[tokio::test]
async fn every_call_stores_the_ids_of_the_shared_vectors_on_sqlite() -> Result<()> {
    let directory = TempDir::new()?;
    let file = create_file(&directory, &outbox_sqlite::migrations_sql())?;
    let owner = rusqlite::Connection::open(&file)?;
    for IdCase { queue, key, offset, id } in vectors().idempotent_ids {
        owner.execute("INSERT INTO outbox_identity VALUES (?)", [offset])?;
        for call in CALLS {
            for expected in [Enqueued::Inserted(id.parse()?), Enqueued::Duplicate(id.parse()?)] {
                assert_eq!(
                    on_sqlite(call, &file, event(&queue, &key)).await?,
                    expected,
                    "{call:?} {key:?} {offset}"
                );
            }
            assert_eq!(owner.execute("DELETE FROM outbox_tasks WHERE id = ?", [&id])?, 1, "{call:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_role_that_may_only_insert_under_row_level_security_gets_its_databases_own_id() -> Result<()> {
    const POLICY: &str = "ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY; CREATE POLICY produce ON outbox_tasks FOR INSERT WITH CHECK (true)";
    let mut ids = Vec::new();
    for call in [Call::Sqlx, Call::Native, Call::Statement] {
        let mut db = database(shared(), "public").await;
        sqlx::raw_sql(POLICY).execute(&mut db.owner).await?;
        let id = outbox_schema::id_for_key(&mut db.producer, "default", KEY).await?;
        for expected in [Enqueued::Inserted(id), Enqueued::Duplicate(id)] {
            assert_eq!(
                on_postgres(call, &db.url, "public", event("default", KEY)).await?,
                expected,
                "{call:?}"
            );
        }
        assert!(!ids.contains(&id));
        ids.push(id);
    }
    Ok(())
}

#[tokio::test]
async fn a_released_postgres_store_must_be_migrated_and_then_keeps_its_ids() -> Result<()> {
    let url = restore("477eae71", Engine::Postgres, &std::env::temp_dir()).await?;
    let mut owner = PgConnection::connect(&url).await?;
    sqlx::query("SELECT outbox_enqueue('Order', '101', idempotency_key => $1)")
        .bind(KEY)
        .execute(&mut owner)
        .await?;
    for call in CALLS {
        on_postgres(call, &url, "public", NewEvent::new("Order", "without a key")).await?;
        let error = on_postgres(call, &url, "public", event("default", KEY)).await.unwrap_err().to_string();
        assert!(call == Call::Statement || error.ends_with("run `outbox migrate up`"), "{call:?}: {error}");
    }
    sqlx::raw_sql(AssertSqlSafe(outbox_postgres::migrations_sql("public")?)).execute(&mut owner).await?;
    for call in CALLS {
        assert_eq!(
            on_postgres(call, &url, "public", event("default", KEY)).await?,
            Enqueued::Duplicate(RELEASED_ID)
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_released_sqlite_store_or_source_keeps_its_ids_without_a_migration() -> Result<()> {
    let directory = TempDir::new()?;
    let store = restore("477eae71", Engine::Sqlite, directory.path()).await?.replace("sqlite://", "").into();
    for file in
        [store, create_file(&directory, SOURCE_1)?, create_file(&directory, &[SOURCE_1, SOURCE_2].concat())?]
    {
        for call in CALLS {
            assert_eq!(
                on_sqlite(call, &file, event("default", KEY)).await?.id(),
                RELEASED_ID,
                "{call:?} {file:?}"
            );
        }
    }
    Ok(())
}

#[test]
fn new_sqlite_files_differ_and_their_backups_keep_their_ids() -> Result<()> {
    let directory = TempDir::new()?;
    for script in [&outbox_sqlite::migrations_sql(), SOURCE_2] {
        let file = create_file(&directory, script)?;
        let id = id_in(&file)?;
        assert_ne!(id_in(&create_file(&directory, script)?)?, id);

        let [dump, restored, vacuumed] =
            ["sql", "restored", "vacuumed"].map(|extension| file.with_extension(extension));
        std::fs::write(&dump, shell(&file, ".dump")?)?;
        shell(&restored, &format!(".read {}", dump.display()))?;
        shell(&file, &format!("VACUUM INTO '{}'", vacuumed.display()))?;
        assert_eq!([id_in(&restored)?, id_in(&vacuumed)?], [id; 2]);
    }
    Ok(())
}

#[test]
fn a_deferred_sqlite_transaction_waits_for_another_writer() -> Result<()> {
    static IS_WAITING: AtomicBool = AtomicBool::new(false);
    let directory = TempDir::new()?;
    let file = create_file(&directory, SOURCE_2)?;
    let (other, mut producer) = (rusqlite::Connection::open(&file)?, rusqlite::Connection::open(&file)?);
    other.execute_batch(
        "BEGIN; INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1')",
    )?;
    producer.busy_handler(Some(|_| {
        IS_WAITING.store(true, Ordering::Relaxed);
        std::thread::yield_now();
        true
    }))?;
    producer.execute_batch("BEGIN")?;
    let enqueue =
        std::thread::spawn(move || outbox_schema::rusqlite::enqueue(&producer, event("default", KEY)));
    wait_until("the producer to wait", HANG_TIMEOUT, || {
        IS_WAITING.load(Ordering::Relaxed) || enqueue.is_finished()
    })?;
    other.execute_batch("COMMIT")?;
    assert_eq!(enqueue.join().unwrap()?, Enqueued::Inserted(id_in(&file)?));
    Ok(())
}
