//! Reads which migrations have been applied to a schema.

use outbox_store::SchemaState;
use sqlx::{AssertSqlSafe, PgConnection};

use super::list::{Change, MIGRATIONS, Migration, NEWEST, TABLES, function_names};
use super::script::SCHEMA_VERSION;
use crate::sql::Schema;

/// Compares the schema's applied migrations with those that this binary knows.
pub(crate) async fn state(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<SchemaState, sqlx::Error> {
    let exists = exists(connection, schema).await?;
    if !exists.migrations_table {
        return Ok(SchemaState::Missing);
    }
    let applied = applied(connection, schema, &MIGRATIONS).await?;
    if applied.is_empty() && exists.tasks_table {
        return Ok(SchemaState::Behind { applied: 0, needed: NEWEST });
    }
    let known: Vec<i64> = MIGRATIONS.iter().map(|migration| migration.version).collect();
    Ok(SchemaState::of(&applied, &known))
}

/// Whether `outbox_migrations` and `outbox_tasks` exist.
pub(super) struct Exists {
    pub(super) migrations_table: bool,
    pub(super) tasks_table: bool,
}

/// Checks which tables exist. Fails if `outbox_tasks` belongs to a source, or is an unrelated table that the application created.
pub(super) async fn exists(connection: &mut PgConnection, schema: &Schema) -> Result<Exists, sqlx::Error> {
    let query = sqlx::query_as(include_str!("../sql/migrations/migrations_exist.sql")).bind(schema.name());
    let (migrations_table, tasks_table, is_foreign, is_source) = query.fetch_one(connection).await?;
    if is_foreign {
        let text = schema.render(if is_source {
            "the schema {schema} is a source, which cannot be a store, and was left unchanged: make this URL source.url, and set \
             store.url to another database"
        } else {
            "the table {schema}.outbox_tasks was not created by outbox (its columns differ) and was left unchanged: set \
             store.postgres.schema to a separate schema for the outbox tables. `outbox migrate up` then creates that schema, and \
             `outbox adopt` can deliver this table's events (see docs/migrating.md)"
        });
        return Err(sqlx::Error::Configuration(text.into()));
    }
    Ok(Exists { migrations_table, tasks_table })
}

/// Returns the version of each applied migration, and whether that migration is incompatible with older
/// relays. One of the `known` migrations is applied only if it has a row and the schema has its changes.
pub(super) async fn applied(
    connection: &mut PgConnection,
    schema: &Schema,
    known: &[Migration],
) -> Result<Vec<(i64, bool)>, sqlx::Error> {
    // Read the rows first. A migration that commits in between then cannot make them look copied.
    let sql = schema.render(include_str!("../sql/migrations/migrations_applied.sql"));
    let mut applied: Vec<(i64, bool)> =
        sqlx::query_as(AssertSqlSafe(sql)).fetch_all(&mut *connection).await?;
    let schema_version = schema_version(connection, schema).await?;
    applied.retain(|(version, _)| *version <= schema_version || known.iter().all(|m| m.version != *version));
    // A newer release may have dropped objects that this one knows.
    if schema_version > NEWEST {
        return Ok(applied);
    }
    for migration in known {
        if let Change::ConcurrentIndex(index) = &migration.change {
            let sql = AssertSqlSafe(schema.render(&index.is_valid_sql()));
            let is_valid: bool = sqlx::query_scalar(sql).fetch_one(&mut *connection).await?;
            applied.retain(|(version, _)| is_valid || *version != migration.version);
        }
    }
    if applied.iter().map(|(version, _)| *version).eq(1..=NEWEST)
        && lacks_functions(connection, schema).await?
        && let Some(step) = MIGRATIONS.iter().rfind(|m| matches!(m.change, Change::Functions))
    {
        applied.retain(|(version, _)| *version != step.version);
    }
    Ok(applied)
}

pub(super) async fn schema_version(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<i64, sqlx::Error> {
    sqlx::query_scalar(AssertSqlSafe(schema.render(SCHEMA_VERSION))).fetch_one(connection).await
}

/// Returns whether a fully migrated schema has lost functions. Fails if it has lost a table or a marker
/// column, because running one old migration again would undo parts of the later ones.
async fn lacks_functions(connection: &mut PgConnection, schema: &Schema) -> Result<bool, sqlx::Error> {
    let mut objects: Vec<String> = function_names().map(str::to_owned).collect();
    objects.extend(TABLES.iter().map(|table| format!("table {table}")));
    objects.extend(MIGRATIONS.iter().filter_map(|migration| match migration.change {
        Change::Sql { marker, .. } => marker.starts_with("column ").then(|| marker.to_owned()),
        Change::Functions | Change::ConcurrentIndex(_) => None,
    }));
    let missing: Vec<String> = sqlx::query_scalar(include_str!("../sql/migrations/missing_objects.sql"))
        .bind(schema.name())
        .bind(objects)
        .fetch_all(connection)
        .await?;
    // Tables are sorted after their columns.
    if let Some(object) =
        missing.iter().rfind(|name| name.starts_with("table ") || name.starts_with("column "))
    {
        let text = format!(
            "cannot use the schema {{schema}}: the {object} was dropped or renamed after its migration. \
             Restore it from a backup, or create it as the output of `outbox migrate sql` does"
        );
        return Err(sqlx::Error::Configuration(schema.render(&text).into()));
    }
    Ok(!missing.is_empty())
}
