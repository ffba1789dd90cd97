//! Tests schemas that lack what `outbox_migrations` records.

use outbox_store::SchemaState;
use outbox_tests::postgres::shared;

use super::{Database, INDEX_IS_DONE, index_step};
use crate::migrations::list::{Change, MIGRATIONS, Migration, newest};
use crate::migrations::{portable_script, script, state};
use crate::sql::Schema;

fn later_functions(steps: i64) -> Migration {
    Migration { version: newest() + steps, name: "later", breaking: false, change: Change::Functions }
}

async fn state_of(database: &mut Database) -> SchemaState {
    state(&mut database.connection, &Schema::new("public").unwrap()).await.unwrap()
}

#[tokio::test]
async fn a_copied_row_does_not_count_as_installed_functions() {
    let mut database = Database::with(shared(), MIGRATIONS).await;
    let copied = [later_functions(1)];
    database.run(&script::record(&copied[0])).await.unwrap();
    let error = database.run(&portable_script::in_transaction(&[&later_functions(2)])).await.unwrap_err();
    assert!(error.to_string().contains(&format!("starts after migration {},", newest() + 1)), "{error}");
    assert_eq!(database.migrator(60).apply(&copied).await.unwrap(), [newest() + 1]);
    assert_eq!(database.migrator(60).apply(&copied).await.unwrap(), [0; 0]);

    // The schema is now newer than this binary, which must not reinstall what a later release has dropped.
    database.run("drop function outbox_row_weight_v1; drop table outbox_snoozes").await.unwrap();
    assert_eq!(state_of(&mut database).await, SchemaState::Current { applied: newest() + 1 });
    assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0]);
}

#[tokio::test]
async fn a_recorded_index_is_built_if_it_is_missing() {
    let (mut database, (step, _)) = (Database::without_index().await, index_step());
    for cause in [script::record(step).as_str(), "drop index outbox_failed_at"] {
        database.run(cause).await.unwrap();
        let behind = SchemaState::Behind { applied: newest(), needed: newest() };
        assert_eq!(state_of(&mut database).await, behind, "{cause}");
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [step.version], "{cause}");
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0], "{cause}");
    }
    database.until(INDEX_IS_DONE).await;
}

#[tokio::test]
async fn a_dropped_function_is_reinstalled_and_a_dropped_table_is_named() {
    let mut database = Database::with(shared(), MIGRATIONS).await;
    database.run("drop function outbox_claim_v4").await.unwrap();
    assert!(matches!(state_of(&mut database).await, SchemaState::Behind { .. }));
    database.migrator(60).migrate().await.unwrap();
    assert_eq!(state_of(&mut database).await, SchemaState::Current { applied: newest() });

    for (sql, object) in [
        ("alter table outbox_tries drop worker", "column outbox_tries.worker"),
        ("drop table outbox_tries", "table outbox_tries"),
    ] {
        database.run(sql).await.unwrap();
        let error = database.migrator(60).migrate().await.unwrap_err();
        assert!(error.to_string().contains(object), "{error}");
    }
}
