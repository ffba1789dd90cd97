//! Reads which migrations have been applied to a schema.

use outbox_store::SchemaState;
use sqlx::{AssertSqlSafe, PgConnection};

use super::list::{MIGRATIONS, newest};
use crate::sql::Schema;

/// Compares the schema's recorded migrations with those that this binary knows.
pub(crate) async fn state(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<SchemaState, sqlx::Error> {
    let exists = exists(connection, schema).await?;
    if !exists.migrations_table {
        return Ok(SchemaState::Missing);
    }
    let applied = applied(connection, schema).await?;
    if applied.is_empty() && exists.tasks_table {
        return Ok(SchemaState::Behind { applied: 0, needed: newest() });
    }
    let known: Vec<i64> = MIGRATIONS.iter().map(|migration| migration.version).collect();
    Ok(SchemaState::of(&applied, &known))
}

/// Whether `outbox_migrations` and `outbox_tasks` exist.
pub(super) struct Exists {
    pub(super) migrations_table: bool,
    pub(super) tasks_table: bool,
}

/// Checks which tables exist. Fails if `outbox_tasks` is an unrelated table that the application created.
pub(super) async fn exists(connection: &mut PgConnection, schema: &Schema) -> Result<Exists, sqlx::Error> {
    let query = sqlx::query_as(include_str!("../sql/migrations/migrations_exist.sql")).bind(schema.name());
    let (migrations_table, tasks_table, is_foreign) = query.fetch_one(connection).await?;
    if is_foreign {
        let text = schema.render(
            "the table {schema}.outbox_tasks was not created by outbox (its columns differ) and was left unchanged: set \
             store.postgres.schema to a separate schema for the outbox tables. `outbox migrate up` then creates that schema, and \
             `outbox adopt` can deliver this table's events (see docs/migrating.md)",
        );
        return Err(sqlx::Error::Configuration(text.into()));
    }
    Ok(Exists { migrations_table, tasks_table })
}

/// Returns the version of each applied migration, and whether that migration is incompatible with older
/// relays.
pub(super) async fn applied(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<Vec<(i64, bool)>, sqlx::Error> {
    let sql = schema.render(include_str!("../sql/migrations/migrations_applied.sql"));
    sqlx::query_as(AssertSqlSafe(sql)).fetch_all(connection).await
}
