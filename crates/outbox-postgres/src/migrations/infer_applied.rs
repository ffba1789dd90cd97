//! Infers which migrations were applied to a schema that was copied without its data.
//!
//! `pg_dump --schema-only` and some ORMs copy every database object but leave `outbox_migrations` empty.

use sqlx::PgConnection;

use crate::sql::Schema;

/// For each SQL migration, a database object whose existence shows that the migration was applied.
pub(crate) const MARKERS: &[(i64, &str)] = &[
    (1, "outbox_past_is_ready"),
    (2, "outbox_claim_v1"),
    (3, "outbox_claim_unordered_v1"),
    (4, "outbox_settle_v1"),
    (5, "outbox_purge_v1"),
    (6, "outbox_strange_queues_v1"),
    (7, "outbox_enqueue"),
    (8, "outbox_wake_up"),
    (9, "outbox_guard"),
    (13, "table outbox_relays"),
    (15, "trigger outbox_on_insert"),
    (17, "column outbox_actions.session_role"),
    (18, "table outbox_changed_keys"),
    (21, "table outbox_acked"),
    (24, "table outbox_action_selection"),
    (27, "table outbox_schedules"),
    (29, "index outbox_claims_key"),
    (30, "column outbox_action_selection.max_seq"),
    (33, "column outbox_limits.rate_burst"),
    (34, "table outbox_schedule_runs"),
    (36, "table outbox_snoozes"),
    (38, "outbox_create_endpoints"),
    (39, "column outbox_queues.deferred_blocks"),
    (41, "column outbox_claims.slot_key_id"),
    (43, "outbox_take_jobs_v1"),
    (47, "outbox_wake_lines_v1"),
    (49, "column outbox_tries.worker"),
];

/// The last migration of the first release. A complete copy of a schema contains at least the objects that
/// [`MARKERS`] lists up to this version.
const FIRST_RELEASE_VERSION: i64 = 8;

/// Returns the versions of the migrations that appear to be applied. A migration counts as applied if the
/// schema contains its object from [`MARKERS`].
///
/// # Errors
/// Returns an error if the tables were copied without their functions.
pub(crate) async fn versions(
    connection: &mut PgConnection,
    schema: &Schema,
) -> Result<Vec<i64>, sqlx::Error> {
    let markers: Vec<String> = MARKERS.iter().map(|(_, marker)| (*marker).to_owned()).collect();
    let found: Vec<String> = sqlx::query_scalar(include_str!("../sql/migrations/migration_markers.sql"))
        .bind(schema.name())
        .bind(markers)
        .fetch_all(connection)
        .await?;
    let exists = |marker: &str| found.iter().any(|name| name == marker);
    if let Some((_, missing)) =
        MARKERS.iter().find(|(version, marker)| *version <= FIRST_RELEASE_VERSION && !exists(marker))
    {
        let text = format!(
            "the outbox tables exist, but the function {missing} is missing (as in a copy made from \
             Rails' schema.rb): copy the schema with its functions and triggers (pg_dump --schema-only; Rails: \
             schema_format = :sql), or set store.postgres.schema to install the outbox in a separate \
             schema"
        );
        return Err(sqlx::Error::Configuration(text.into()));
    }
    // Migration 18 replaces triggers that migration 15 creates. If 15 has to run, 18 must run too.
    let is_applied =
        |version, marker| exists(marker) && (version != 18 || exists("trigger outbox_on_insert"));
    Ok(MARKERS
        .iter()
        .filter(|(version, marker)| is_applied(*version, marker))
        .map(|(version, _)| *version)
        .collect())
}
