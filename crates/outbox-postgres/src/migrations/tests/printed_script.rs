//! Tests the script of `migrate sql` on databases that already have some of its migrations.

use outbox_tests::postgres::{psql, shared};

use super::{Database, INDEX_IS_DONE};
use crate::migrations::list::{MIGRATIONS, NEWEST};
use crate::migrations::{migrations_sql_after, migrations_sql_in_transaction};

async fn number(database: &mut Database, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql).fetch_one(&mut database.connection).await.unwrap()
}

#[tokio::test]
async fn the_script_applies_only_the_missing_migrations() {
    for (applied, after) in [(1, 0), (50, 8), (50, 50), (MIGRATIONS.len(), 0), (MIGRATIONS.len(), 50)] {
        let database = Database::with(shared(), &MIGRATIONS[..applied]).await;
        psql(&database.url, &migrations_sql_after("public", after).unwrap()).unwrap();
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0], "{applied}, {after}");
    }
}

#[tokio::test]
async fn on_a_current_database_the_script_only_reads_the_history() {
    const LOCKS: &str = "select count(*) from pg_locks join pg_class c on c.oid = relation
        where pid = pg_backend_pid() and relnamespace = 'public'::regnamespace
          and not (relname like 'outbox_migrations%' and mode = 'AccessShareLock')";
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    database.run("begin").await.unwrap();
    for after in [0, 8, NEWEST - 1] {
        database.run(&migrations_sql_in_transaction("public", after).unwrap()).await.unwrap();
        assert_eq!(number(&mut database, LOCKS).await, 0);
        assert_eq!(number(&mut database, "select count(pg_current_xact_id_if_assigned())").await, 0);
    }
}

/// Rails creates such databases from `structure.sql`.
#[tokio::test]
async fn an_upgrade_script_works_on_a_schema_without_its_history() {
    let mut database = Database::with(shared(), &MIGRATIONS[..50]).await;
    database.run("delete from outbox_migrations").await.unwrap();
    psql(&database.url, &migrations_sql_after("public", 50).unwrap().repeat(2)).unwrap();
    assert_eq!(number(&mut database, "select count(*) from outbox_ages").await, 0);
    database.migrator(60).migrate().await.unwrap();
    assert_eq!(number(&mut database, "select count(*) from outbox_migrations").await, NEWEST);
}

#[tokio::test]
async fn the_script_keeps_a_valid_index_and_replaces_an_invalid_one() {
    const OID: &str = "select 'outbox_failed_at'::regclass::oid::bigint";
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    let script = migrations_sql_after("public", 50).unwrap();
    let original = number(&mut database, OID).await;
    psql(&database.url, &script).unwrap();
    assert_eq!(number(&mut database, OID).await, original);

    database
        .run(&format!("update pg_index set indisvalid = false where indexrelid = {original}"))
        .await
        .unwrap();
    psql(&database.url, &script).unwrap();
    database.until(INDEX_IS_DONE).await;
    assert_eq!(number(&mut database, "select count(*) from pg_index where not indisvalid").await, 0);
}

#[test]
fn a_schema_name_cannot_end_a_quote_of_the_script() {
    for name in ["a$outbox_sql$b", "$outbox_script$"] {
        assert!(migrations_sql_after(name, 0).unwrap_err().to_string().contains("without $outbox"));
    }
}
