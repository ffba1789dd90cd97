//! Prepares every SQL file on the oldest supported PostgreSQL version.

use std::fs;
use std::path::Path;

use outbox_tests::postgres::{Options, Postgres, shared};
use outbox_tests::sql_files::sql_files;
use processed_events::{ProcessedEvents, SeqGuard};
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection, SqlSafeStr};

/// A condition that the store inserts into several statements.
const JOB_BLOCKS_KEY: &str = include_str!("../../../crates/outbox-postgres/src/sql/jobs/job_blocks_key.sql");

/// Catches incompatible SQL that the contract tests miss, because they do not run every statement and some
/// SQL errors are only logged. No PostgreSQL version can prepare templates or scripts, so the test checks
/// only files that a newer server can prepare.
#[tokio::test]
async fn every_statement_can_be_prepared() {
    let bin = std::env::var_os("OUTBOX_TEST_POSTGRES13_BIN").expect("OUTBOX_TEST_POSTGRES13_BIN is not set");
    let oldest = Postgres::start(Options { bin: bin.into(), fsync: false, settings: Vec::new() }).unwrap();
    let (on_oldest, mut missing) = (preparable(&oldest).await, preparable(shared()).await);
    for example in ["stats.sql", "postgres_insert_one.sql", "postgres_once.sql", "postgres_advance.sql"] {
        assert!(missing.iter().any(|file| file == example), "{example} is not checked");
    }
    missing.retain(|file| !on_oldest.contains(file));
    assert_eq!(missing, [""; 0]);
}

/// Returns the names of the SQL files that the server can prepare.
async fn preparable(server: &Postgres) -> Vec<String> {
    let url = server.create_migrated_database().await.unwrap();
    let mut db = PgConnection::connect(&url).await.unwrap();
    ProcessedEvents::default().migrate(&mut db).await.unwrap();
    SeqGuard::for_consumer("billing").unwrap().migrate(&mut db).await.unwrap();
    let mut names = Vec::new();
    for (package, table) in [
        ("outbox-postgres", "outbox_tasks"),
        ("outbox-schema", "outbox_tasks"),
        ("processed-events", "processed_events"),
        ("processed-events", "billing_seqs"),
    ] {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../crates/{package}/src/sql"));
        for file in sql_files(&directory) {
            let sql = fs::read_to_string(&file).unwrap();
            let sql = sql
                .replace("{job_blocks_key}", JOB_BLOCKS_KEY)
                .replace("{schema}", "public")
                .replace("{schema_literal}", "'public'")
                .replace("{id}", "$1::text::uuid")
                .replace("{table}", table);
            if db.prepare(AssertSqlSafe(sql).into_sql_str()).await.is_ok() {
                names.push(file.file_name().unwrap().to_string_lossy().into_owned());
            }
        }
    }
    names
}
