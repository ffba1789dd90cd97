//! Tests schemas that lack what `outbox_migrations` records.

use outbox_store::SchemaState;
use outbox_tests::postgres::shared;

use super::{Database, INDEX_IS_DONE, index_step};
use crate::migrations::list::{MIGRATIONS, Migration, NEWEST};
use crate::migrations::{portable_script, script, state};
use crate::sql::Schema;

fn later_functions(steps: i64) -> Migration {
    Migration::functions(NEWEST + steps)
}

async fn state_of(database: &mut Database) -> SchemaState {
    state(&mut database.connection, &Schema::new("public").unwrap()).await.unwrap()
}

#[tokio::test]
async fn a_copied_row_does_not_count_as_installed_functions() {
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    let copied = [later_functions(1)];
    database.run(&script::record(&copied[0])).await.unwrap();
    let error = database.run(&portable_script::in_transaction(&[&later_functions(2)])).await.unwrap_err();
    assert!(error.to_string().contains(&format!("starts after migration {},", NEWEST + 1)), "{error}");
    assert_eq!(database.migrator(60).apply(&copied).await.unwrap(), [NEWEST + 1]);
    assert_eq!(database.migrator(60).apply(&copied).await.unwrap(), [0; 0]);

    // The schema is now newer than this binary, which must not reinstall what a later release has dropped.
    database.run("drop function outbox_row_weight_v1; drop table outbox_snoozes").await.unwrap();
    assert_eq!(state_of(&mut database).await, SchemaState::Current { applied: NEWEST + 1 });
    assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0]);
}

#[tokio::test]
async fn a_recorded_index_is_built_if_it_is_missing() {
    let (mut database, (step, _)) = (Database::without_index().await, index_step());
    for cause in [script::record(step).as_str(), "drop index outbox_failed_at"] {
        database.run(cause).await.unwrap();
        let behind = SchemaState::Behind { applied: NEWEST, needed: NEWEST };
        assert_eq!(state_of(&mut database).await, behind, "{cause}");
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [step.version], "{cause}");
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0], "{cause}");
    }
    database.until(INDEX_IS_DONE).await;
}

#[tokio::test]
async fn a_dropped_function_is_reinstalled_and_a_dropped_table_is_named() {
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    database.run("grant execute on all functions in schema public to pg_monitor").await.unwrap();
    database.run("drop function outbox_claim_v4").await.unwrap();
    assert!(matches!(state_of(&mut database).await, SchemaState::Behind { .. }));
    database.migrator(60).migrate().await.unwrap();
    assert_eq!(state_of(&mut database).await, SchemaState::Current { applied: NEWEST });
    let keeps_its_grants = "select has_function_privilege('pg_monitor', oid, 'EXECUTE')
        and not has_function_privilege('public', oid, 'EXECUTE') from pg_proc where proname = 'outbox_claim_v4'";
    database.until(keeps_its_grants).await;

    for (sql, object) in [
        ("alter table outbox_tries drop worker", "column outbox_tries.worker"),
        ("drop table outbox_tries", "table outbox_tries"),
    ] {
        database.run(sql).await.unwrap();
        let error = database.migrator(60).migrate().await.unwrap_err();
        assert!(error.to_string().contains(object), "{error}");
    }
}
