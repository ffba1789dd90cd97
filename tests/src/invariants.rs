//! Queries that check the table invariants, which must hold after every transaction. Each query returns one
//! row per violation.

fn query(infinity: &str, changed_keys: &str) -> String {
    let changed_keys = format!("SELECT queue, aggregate_type, aggregate_id FROM {changed_keys}");
    include_str!("invariants.sql").replace("{infinity}", infinity).replace("{changed_keys}", &changed_keys)
}

/// Returns the query for PostgreSQL.
#[must_use]
pub fn postgres() -> String {
    query("'infinity'", "outbox_changed_keys")
}

/// Returns the query for SQLite.
#[must_use]
pub fn sqlite() -> String {
    query(&i64::MAX.to_string(), "_outbox_changed_keys")
}
