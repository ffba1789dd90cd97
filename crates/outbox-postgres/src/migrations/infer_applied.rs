//! Infers which migrations were applied to a schema that was copied without its data.
//!
//! `pg_dump --schema-only` and some ORMs copy every database object but leave `outbox_migrations` empty.

use sqlx::PgConnection;

use super::list::{Change, MIGRATIONS};
use super::state;
use crate::sql::Schema;

/// Returns the versions of the migrations that appear to be applied. A migration counts as applied if the
/// schema has reached its version and contains its marker.
///
/// # Errors
/// Returns an error if the tables were copied without their functions.
pub(crate) async fn versions(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<Vec<i64>, sqlx::Error> {
    let markers: Vec<(i64, &str)> = MIGRATIONS
        .iter()
        .filter_map(|migration| match migration.change {
            Change::Sql { marker, .. } => Some((migration.version, marker)),
            Change::Functions | Change::ConcurrentIndex(_) => None,
        })
        .collect();
    let schema_version = state::schema_version(connection, schema).await?;
    let names: Vec<String> = markers.iter().map(|(_, marker)| (*marker).to_owned()).collect();
    let found: Vec<String> = sqlx::query_scalar(include_str!("../sql/migrations/migration_markers.sql"))
        .bind(schema.name())
        .bind(names)
        .fetch_all(connection)
        .await?;
    let exists = |marker: &str| found.iter().any(|name| name == marker);
    // The marker of the first migration is a function that every schema has.
    if let Some((_, missing)) = markers.first().filter(|(_, marker)| !exists(marker)) {
        let text = format!(
            "the outbox tables exist, but the function {missing} is missing (as in a copy made from \
             Rails' schema.rb): copy the schema with its functions and triggers (pg_dump --schema-only; Rails: \
             schema_format = :sql), or set store.postgres.schema to install the outbox in a separate \
             schema"
        );
        return Err(sqlx::Error::Configuration(text.into()));
    }
    // Migrations 18 and 69 replace triggers that migration 15 creates. If 15 has to run, they must run too.
    let is_applied = |version, marker| {
        exists(marker) && (!matches!(version, 18 | 69) || exists("trigger outbox_on_insert"))
    };
    Ok(markers
        .iter()
        .filter(|(version, marker)| *version <= schema_version && is_applied(*version, marker))
        .map(|(version, _)| *version)
        .collect())
}
