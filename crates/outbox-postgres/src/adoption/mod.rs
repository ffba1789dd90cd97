//! Implements [`AdoptionStore`] for PostgreSQL.

mod script;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::adoption::{
    Adoption, AdoptionStore, Counts, ImportAs, Imported, Mapping, SAMPLE_SIZE, SourceTable, TRIGGER_VERSION,
    TextRow, fill, identifier, in_option, select_as_text, still_pending,
};
use outbox_store::{Event, StoreError};
use sqlx::postgres::PgRow;
use sqlx::{FromRow, Row, raw_sql};
use tokio::time::{Instant, sleep};

use self::script::{Script, Source, convert};
use self::session::Transaction;
use crate::connection::cancel::Cancellations;
use crate::connection::server::Server;
use crate::error::store_error;
use crate::event::read_event;
use crate::shared::Shared;
use crate::wire::read;

/// How long to keep trying to lock the source table. Each attempt waits for one second.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(60);
/// The pause between attempts to lock the table, during which the writers that queued behind the attempt catch up.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Adopts tables.
pub(crate) struct Adopter {
    shared: Arc<Shared>,
    server: Arc<Server>,
    cancellations: Cancellations,
}

impl Adopter {
    pub(crate) fn new(shared: Arc<Shared>, server: Arc<Server>) -> Self {
        Self { shared, server, cancellations: Cancellations::default() }
    }

    /// Waits until the server has been asked to cancel the statements of any interrupted adoption.
    pub(crate) async fn close(&self) {
        self.cancellations.wait().await;
    }

    async fn begin(&self) -> Result<Transaction<'_>, StoreError> {
        let connection = self.server.connect(self.shared.quick.deadline()).await?;
        Transaction::begin(connection, self.cancellations.guard(&self.server)).await
    }

    async fn tables(&self, name: Option<&str>) -> Result<Vec<PgRow>, StoreError> {
        let shared = &self.shared;
        shared
            .rows(
                &shared.slow,
                shared.query(&shared.statements.adoption_tables).bind(name).bind(shared.schema.name()),
            )
            .await
    }

    async fn table(&self, name: &str) -> Result<PgRow, StoreError> {
        let Some(row) = self.tables(Some(name)).await?.pop() else {
            return Err(StoreError::Unfit(
                "the table does not exist. Include its schema, and put a name with capital letters in double quotes, \
                 as in 'public.\"Events\"'"
                    .to_owned(),
            ));
        };
        match row.try_get("problem").map_err(store_error)? {
            Some(problem) => Err(StoreError::Unfit(problem)),
            None => Ok(row),
        }
    }

    /// Runs a query that contains the operator's SQL.
    async fn query(&self, sql: &str) -> Result<Vec<PgRow>, StoreError> {
        let mut transaction = self.begin().await?;
        transaction.execute("set transaction read only").await?;
        let rows = transaction.rows(sql).await?;
        transaction.end("rollback").await?;
        Ok(rows)
    }

    /// Determines the type of each expression, and generates the statements.
    async fn script<'a>(
        &'a self,
        table: &SourceTable,
        mapping: &'a Mapping,
    ) -> Result<Script<'a>, StoreError> {
        let row = self.table(&table.name).await?;
        let (alias, primary_key) =
            (row.try_get("alias").map_err(store_error)?, row.try_get("primary_key").map_err(store_error)?);
        let source = Source { name: table.name.clone(), alias, primary_key };
        let (mut transaction, mut types) = (self.begin().await?, BTreeMap::new());
        for (column, expression) in &mapping.columns {
            let values =
                [("expression", expression.as_str()), ("table", &source.name), ("alias", &source.alias)];
            let found =
                transaction.value(&fill(include_str!("../sql/adoption/adoption_type.sql"), &values)).await;
            types.insert(*column, found.map_err(in_option(&format!("--map {column}")))?.unwrap_or_default());
        }
        transaction.end("rollback").await?;
        Ok(Script::new(&self.shared.schema, source, mapping, &types))
    }

    /// Runs statements in a transaction, and starts over if they cannot get a lock on `table`. `waits_for_readers`
    /// tells whether even readers prevent that lock.
    async fn commit_with_lock(
        &self,
        table: &str,
        statements: &[(Counts, String)],
        waits_for_readers: bool,
    ) -> Result<Imported, StoreError> {
        let give_up_at = Instant::now() + MAX_LOCK_WAIT;
        let mut has_warned = false;
        loop {
            let result = self.commit(statements).await;
            if !matches!(result, Err(StoreError::Conflict(_))) {
                return result;
            }
            let shared = &self.shared;
            let query =
                shared.query(&shared.statements.adoption_blockers).bind(table).bind(waits_for_readers);
            let blockers: Option<String> =
                read(&shared.rows(&shared.slow, query).await?, |row| row.try_get(0))?.pop().flatten();
            let blockers = blockers.unwrap_or_else(|| "other transactions".to_owned());
            if Instant::now() >= give_up_at {
                let advice = "end these transactions or stop the old poller, and try again";
                return Err(StoreError::Conflict(
                    format!("{table} is locked by {blockers}: {advice}").into(),
                ));
            }
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    table,
                    blockers,
                    "waiting for a lock on the table; retrying for up to a minute"
                );
            }
            sleep(LOCK_RETRY_INTERVAL).await;
        }
    }

    async fn commit(&self, statements: &[(Counts, String)]) -> Result<Imported, StoreError> {
        let (mut transaction, mut imported) = (self.begin().await?, Imported::default());
        for (counts, sql) in statements {
            imported.record(*counts, transaction.execute(sql).await?);
        }
        let mut connection = transaction.end("commit").await?;
        // The transaction has committed, so a failure to read the position must not be reported as its failure.
        let position = raw_sql("select pg_current_wal_lsn()::text").fetch_one(&mut connection).await;
        imported.wal_position = position.and_then(|row| row.try_get(0)).ok();
        Ok(imported)
    }
}

#[async_trait]
impl AdoptionStore for Adopter {
    fn tasks_table(&self) -> String {
        self.shared.schema.render("{schema}.outbox_tasks")
    }

    async fn source_table(&self, name: &str) -> Result<SourceTable, StoreError> {
        source_table(&self.table(name).await?).map_err(store_error)
    }

    async fn candidate_tables(&self) -> Result<Vec<SourceTable>, StoreError> {
        let mut rows = self.tables(None).await?;
        rows.retain(|row| matches!(row.try_get::<Option<&str>, _>("problem"), Ok(None)));
        read(&rows, source_table)
    }

    async fn try_mapping(&self, table: &SourceTable, mapping: &Mapping) -> Result<bool, StoreError> {
        let script = self.script(table, mapping).await?;
        let (name, alias) = (&table.name, &script.source.alias);
        // Like the trigger's row, these rows have no system columns.
        let rows = |condition: &str| format!("(select * from {name} where {condition}) as {alias}");
        let mut transaction = self.begin().await?;
        for (option, condition) in mapping.conditions() {
            let sql = format!("select from {} where ({condition})", rows("false"));
            transaction.execute(&sql).await.map_err(in_option(option))?;
        }
        transaction.execute(&script.insert(ImportAs::Failed, &rows("false"))).await?;
        transaction
            .execute(&script.import(ImportAs::Pending, "false"))
            .await
            .map_err(in_option("--order-by"))?;

        let mut sample: Option<String> = None;
        let locking = if mapping.pending.is_some() { "for update skip locked" } else { "" };
        // The old poller skips a locked row. Choose a recent pending row, which is unlikely to be overtaken then.
        let orders = mapping.replaces_poller().then_some("order by ctid desc").into_iter().chain([""]);
        for (condition, order) in mapping.sample_conditions().zip(orders) {
            let values =
                [("table", name.as_str()), ("condition", &condition), ("order", order), ("locking", locking)];
            sample = transaction
                .value(&fill(include_str!("../sql/adoption/adoption_sample.sql"), &values))
                .await?;
            if sample.is_some() {
                break;
            }
        }
        let is_sample = sample.as_deref().unwrap_or("false");
        transaction
            .execute(&(script.insert(ImportAs::Pending, &rows(is_sample)) + " on conflict do nothing"))
            .await?;
        if let (Some(pending), Some(retire)) = (&mapping.pending, mapping.retire(name, is_sample)) {
            let sql = format!("{retire} returning ({pending}) is true");
            let is_pending = transaction.value(&sql).await.map_err(in_option(mapping.retire_option()))?;
            if is_pending == Some(true) && mapping.mark.is_some() {
                return Err(still_pending());
            }
        }
        transaction.end("rollback").await?;
        Ok(sample.is_some())
    }

    async fn count_rows(&self, table: &str, condition: &str) -> Result<u64, StoreError> {
        let rows = self.query(&format!("select count(*) from {table} where ({condition})")).await?;
        Ok(read(&rows, |row| row.try_get::<i64, _>(0))?.pop().unwrap_or_default().unsigned_abs())
    }

    async fn select(&self, table: &str, values: &[&str], clauses: &str) -> Result<Vec<TextRow>, StoreError> {
        let rows = self.query(&select_as_text(table, values, clauses)).await?;
        read(&rows, |row| (0..values.len()).map(|index| row.try_get(index)).collect())
    }

    async fn sample_events(
        &self,
        table: &SourceTable,
        mapping: &Mapping,
        condition: &str,
    ) -> Result<Vec<(String, Event)>, StoreError> {
        let script = self.script(table, mapping).await?;
        let rows = format!("{} where {condition}\norder by ctid desc limit {SAMPLE_SIZE}", table.name);
        let insert = script.insert(ImportAs::Pending, &rows);
        let mut transaction = self.begin().await?;
        let rows = transaction
            .rows(&fill(include_str!("../sql/adoption/adoption_sample_events.sql"), &[("insert", &insert)]))
            .await?;
        transaction.end("rollback").await?;
        read(&rows, |row| Ok((row.try_get("queue")?, read_event(row)?.1)))
    }

    fn is_future(&self, column: &str, kind: &str) -> String {
        format!("{} > now()", convert("available_at", &identifier(column), kind).1)
    }

    async fn adoption_script(&self, table: &SourceTable, mapping: &Mapping) -> Result<String, StoreError> {
        Ok(self.script(table, mapping).await?.text())
    }

    async fn adopt(&self, table: &SourceTable, mapping: &Mapping) -> Result<Imported, StoreError> {
        self.commit_with_lock(&table.name, &self.script(table, mapping).await?.statements(), false).await
    }

    async fn undo_adoption(&self, table: &str) -> Result<(), StoreError> {
        let statements = script::undo(&self.shared.schema, table).map(|sql| (Counts::Nothing, sql));
        self.commit_with_lock(table, &statements, true).await.map(drop)
    }

    async fn adoptions(&self) -> Result<Vec<Adoption>, StoreError> {
        let shared = &self.shared;
        let exists = shared.query(&shared.statements.adoptions_exist).bind(shared.schema.name().to_owned());
        if !shared.boolean(&shared.slow, exists).await? {
            return Ok(Vec::new());
        }
        let rows = shared
            .rows(&shared.slow, shared.query(&shared.statements.adoptions).bind(TRIGGER_VERSION))
            .await?;
        read(&rows, |row| {
            let mut adoption = Adoption::new(FromRow::from_row(row)?);
            adoption.is_outdated = row.try_get("is_outdated")?;
            Ok(adoption)
        })
    }
}

fn source_table(row: &PgRow) -> Result<SourceTable, sqlx::Error> {
    let (columns, types): (Vec<String>, Vec<String>) = (row.try_get("columns")?, row.try_get("types")?);
    let defaults: Vec<Option<String>> = row.try_get("defaults")?;
    let columns =
        columns.into_iter().zip(types).zip(defaults).map(|((name, kind), default)| (name, kind, default));
    let mut table = SourceTable::new(row.try_get("name")?, columns);
    (table.checks, table.insertion_order) = (row.try_get("checks")?, row.try_get("insertion_order")?);
    table.not_null.extend(row.try_get::<Vec<String>, _>("not_null")?);
    table.unique.extend(row.try_get::<Vec<String>, _>("unique_columns")?);
    table.partial_unique_indexes = row.try_get("partial_unique_indexes")?;
    let (columns, labels): (Vec<String>, Vec<String>) =
        (row.try_get("enum_columns")?, row.try_get("enum_labels")?);
    for (column, label) in columns.into_iter().zip(labels) {
        table.enum_labels.entry(column).or_default().push(label);
    }
    Ok(table)
}
