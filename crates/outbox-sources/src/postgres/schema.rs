//! Creates and checks the source's tables.

use async_trait::async_trait;
use outbox_store::SchemaState;
use sqlx::postgres::PgRow;

use super::PostgresSource;
use super::error::require_writable;
use super::statement::{PREAMBLE, identifier, text_literal};
use crate::database::{Inspection, Location, SourceDatabase};
use crate::row::Row;
use crate::schema::{VERSION, absent, check_columns, needs_migration, not_migrated, require_current};
use crate::source::{Source, SourceError};

pub(super) const SCRIPT: &str = include_str!("../../postgres-migrations/0002_source.sql");

const READ_VERSIONS: &str = "SELECT version, min_version FROM {schema}.outbox_reader WHERE one = 1";

const WITHOUT_TRIGGER: &str = "outbox_tasks has no enabled trigger outbox_commit_order, so a key's events keep their order only if each \
                               transaction locks the aggregate before it inserts one. Run `outbox migrate up` as the table's owner, or \
                               enable the trigger.";

const UNREADABLE_SEQUENCE: &str = "The relay may not read the sequence, so new events can overtake waiting ones after a move with logical \
                                   replication. Run GRANT SELECT ON outbox_tasks_seq_seq TO your_role.";

const SHARED_TABLE: &str = "A tenant whose schema lacks the tables writes to public.outbox_tasks if that is in its search path, and \
                            its events then belong to the tenant public. Create the tables together with each schema.";

/// Returns the statements that make the script use this schema.
pub(super) fn enter(schema: &str, creates: bool) -> String {
    let schema = identifier(schema);
    let create = if creates { format!("CREATE SCHEMA IF NOT EXISTS {schema}; ") } else { String::new() };
    format!("{create}SET LOCAL search_path = {schema};")
}

/// The row of `tables.sql`.
pub(super) struct Tables(PgRow);

impl Tables {
    pub(super) fn is(&self, column: &str) -> Result<bool, SourceError> {
        Ok(self.0.integer(column)? > 0)
    }

    pub(super) fn readable_sequence(&self) -> Result<Option<String>, SourceError> {
        self.0.optional_text("readable_sequence")
    }

    fn has_tasks(&self) -> Result<bool, SourceError> {
        Ok(self.0.bytes("columns")?.is_some())
    }

    fn require_no_problem(&self) -> Result<(), SourceError> {
        self.0.optional_text("problem")?.map_or(Ok(()), |problem| Err(problem.into()))
    }
}

impl PostgresSource {
    /// Fails if the schema is a store, or its `outbox_tasks` has another purpose.
    async fn tables(&self) -> Result<Tables, SourceError> {
        let name = text_literal(&*self.schema);
        let mut rows = self.send(include_str!("sql/tables.sql"), &[("schema_name", &name)]).await?;
        let tables = Tables(rows.pop().ok_or_else(absent)?);
        if tables.is("is_store")? {
            return Err(SourceError::IsStore);
        }
        let columns = tables.0.text("columns")?;
        check_columns(
            &Vec::from_iter(columns.split_terminator(',').map(str::to_owned)),
            &["idempotency_key", "payload_bytes", "available_at", "xid"],
        )?;
        Ok(tables)
    }

    pub(super) async fn usable_tables(&self) -> Result<Tables, SourceError> {
        let tables = self.tables().await?;
        if !tables.has_tasks()? {
            return Err(absent());
        }
        if !tables.is("has_reader")? {
            return Err(not_migrated());
        }
        tables.require_no_problem()?;
        // The reader inserts a missing row.
        self.send(READ_VERSIONS, &[])
            .await?
            .iter()
            .try_for_each(|row| require_current(&row.schema_state()?))?;
        Ok(tables)
    }

    async fn state(&self, tables: &Tables) -> Result<SchemaState, SourceError> {
        if !tables.is("has_reader")? {
            return Ok(SchemaState::Missing);
        }
        self.send(READ_VERSIONS, &[]).await?.first().map_or(Ok(SchemaState::Missing), Row::schema_state)
    }

    /// Returns the row of `locate.sql`.
    pub(super) async fn identify(&self) -> Result<PgRow, SourceError> {
        let mut rows = self.pool.run(self.target(), include_str!("sql/locate.sql")).await?;
        let row = rows.pop().ok_or_else(absent)?;
        require_writable(&row).map(|()| row)
    }
}

#[async_trait]
impl SourceDatabase for PostgresSource {
    async fn schema_state(&mut self) -> Result<SchemaState, SourceError> {
        self.state(&self.tables().await?).await
    }

    /// It finds the table to which an application with this URL writes.
    async fn locate(&mut self) -> Result<Location, SourceError> {
        let row = self.identify().await?;
        let (server, database, schema) =
            (row.text("server")?, row.text("database")?, row.optional_text("schema")?.ok_or_else(absent)?);
        Ok(Location::Schema { server, database, schema, is_store: row.integer("is_store")? > 0 })
    }

    /// Only the tables' owner may run the script, so it runs only if it has something to create.
    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        let tables = self.tables().await?;
        let is_outdated = needs_migration(&self.state(&tables).await?, tables.has_tasks()?)?;
        tables.require_no_problem()?;
        if !tables.has_tasks()? || !tables.is("has_reader")? || tables.is("can_add_trigger")? {
            // The script takes this lock too, but only after the schema has been created.
            let lock = format!(
                "SELECT pg_advisory_xact_lock(hashtext('outbox source ' || {}));",
                text_literal(&*self.schema)
            );
            let sql =
                [&PREAMBLE, &*lock, &*enter(&self.schema, !tables.is("has_schema")?), SCRIPT].join("\n");
            self.pool.run(self.target(), &sql).await?;
        } else if is_outdated {
            self.send("INSERT INTO {schema}.outbox_reader (one) VALUES (1) ON CONFLICT DO NOTHING", &[])
                .await?;
        } else {
            return Ok(Vec::new());
        }
        Ok(vec![VERSION])
    }

    async fn try_privileges(&mut self) -> Result<Inspection, SourceError> {
        let tables = self.usable_tables().await?;
        self.unmarked(0).await?;
        self.set_held(&[], true, 0, 0).await?;
        self.delete(&[]).await?;
        self.query(
            "UPDATE {schema}.outbox_reader SET holder = holder, lease_until = lease_until WHERE one = 0",
            &[],
        )
        .await?;
        if self.extent().await?.reader.is_none() {
            self.query(include_str!("sql/insert_reader.sql"), &[("limit", &0)]).await?;
        }
        let notes = [
            (!tables.is("keeps_order")?).then_some(("order of the source", WITHOUT_TRIGGER)),
            tables.readable_sequence()?.is_none().then_some(("sequence of the source", UNREADABLE_SEQUENCE)),
            (self.pool.is_shared && self.schema == "public").then_some(("tables in public", SHARED_TABLE)),
        ];
        Ok(Inspection {
            server: format!("PostgreSQL {}", tables.0.text("version")?),
            notes: notes.into_iter().flatten().map(|(subject, text)| (subject, text.to_owned())).collect(),
        })
    }
}
