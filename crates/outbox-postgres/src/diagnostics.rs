//! Detects setup problems on a reachable server: missing privileges, row-level security that hides rows, and
//! triggers or sequence values that were lost in a copy or restore.

use outbox_store::StoreError;
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::error::store_error;
use crate::migrations::TRIGGERS;
use crate::shared::Shared;

/// Returns a message for each missing privilege, and for each table whose rows are hidden by row-level
/// security. Each message includes the SQL that fixes the problem. A read-only role needs no write privileges.
pub(crate) async fn missing_privileges(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let query = shared.query(&shared.statements.missing_privileges).bind(shared.schema.name().to_owned());
    let query = query.bind(is_read_only(shared).await?);
    let mut found = texts(&shared.rows(&shared.slow, query).await?)?;
    found.extend(hidden_tables(shared).await?);
    Ok(found)
}

/// Returns whether the role can read the outbox tables, but not write to any of them.
pub(crate) async fn is_read_only(shared: &Shared) -> Result<bool, StoreError> {
    let query = shared.query(&shared.statements.is_read_only).bind(shared.schema.name().to_owned());
    shared.boolean(&shared.slow, query).await
}

/// Returns warnings about a setup that works, but can lose events.
pub(crate) async fn setup_warnings(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let holds = |sql| shared.boolean(&shared.slow, shared.query(sql));
    if !(holds(&shared.statements.has_citus).await? && holds(&shared.statements.is_citus_coordinator).await?)
    {
        return Ok(Vec::new());
    }
    let warning = "The outbox is on a Citus coordinator. If a transaction writes to one worker node, its rows can commit \
        while its event is lost. Force two-phase commit in every transaction that writes an event, or use an outbox on \
        each worker node. See \"Citus\" in docs/scaling.md.";
    Ok(vec![warning.to_owned()])
}

/// Returns problems with the triggers and the sequence. Requires a fully migrated schema and the relay's
/// privileges.
pub(crate) async fn schema_problems(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let query = shared.query(&shared.statements.schema_problems).bind(TRIGGERS);
    texts(&shared.rows(&shared.slow, query).await?)
}

/// Returns an error if row-level security hides all rows of an outbox table from the role.
pub(crate) async fn require_visible_tables(shared: &Shared) -> Result<(), StoreError> {
    match hidden_tables(shared).await?.into_iter().next() {
        Some(hidden) => Err(StoreError::Unfit(hidden)),
        None => Ok(()),
    }
}

async fn hidden_tables(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let query = shared.query(&shared.statements.hidden_tables).bind(shared.schema.name().to_owned());
    let describe = |row: &PgRow| {
        let (table, role): (String, String) = (row.try_get(0)?, row.try_get(1)?);
        Ok(format!(
            "row-level security hides all rows of {table} from the role {role}: run ALTER ROLE {role} \
             BYPASSRLS, or CREATE POLICY outbox_relay ON {table} TO {role} USING (true) WITH CHECK (true)"
        ))
    };
    shared
        .rows(&shared.slow, query)
        .await?
        .iter()
        .map(describe)
        .collect::<Result<_, _>>()
        .map_err(store_error)
}

fn texts(rows: &[PgRow]) -> Result<Vec<String>, StoreError> {
    rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>().map_err(store_error)
}
