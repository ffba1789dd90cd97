//! Implements a source on PostgreSQL.
//!
//! Each call is one simple query that commits by itself, so a pooler needs no setting. None takes a lock that an insert needs.

mod catalog;
mod cursor;
mod error;
mod pool;
mod row;
mod schema;
mod statement;
#[cfg(test)]
mod tests;
mod url;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::sources::RowKey;
use sqlx::postgres::PgRow;
use tokio::time::Instant;

pub(crate) use self::catalog::PostgresCatalog;
use self::cursor::Cursor;
use self::error::require_writable;
use self::pool::{Pool, Target};
use self::statement::{Statement, key_arrays, literal, text_literal};
use crate::row::{MAX_INLINE_BYTES, Row, unmarked_rows};
use crate::schema::{VERSION, not_migrated};
use crate::source::{Body, Contents, Extent, HeldRows, Source, SourceError, UnmarkedRows};
use crate::sql::Values;

/// How often the tables are checked again. Each check also causes a full scan.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// The time between two looks at any of the idle sources. A new connection costs the server several times as much as a look.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
const CONNECT_INTERVAL: Duration = Duration::from_millis(70);

struct PostgresSource {
    pool: Arc<Pool>,
    /// The name of the database, unless the URL has it.
    tenant_database: Option<String>,
    schema: String,
    /// Whether the pattern matches more databases than the pool has connections for.
    is_crowded: Arc<AtomicBool>,
    /// When the tables were checked, if every statement since then has succeeded.
    checked_at: Option<Instant>,
    has_replay_position: bool,
    /// The name of the table's sequence as a literal, which is NULL if the relay may not read it.
    sequence: String,
    /// See `head.sql`.
    epoch: Option<String>,
    cursor: Option<Cursor>,
    /// The `seq` of the highest mark, when that was last seen.
    mark: Option<i64>,
    /// The last `ctid` of the row of `outbox_reader`.
    location: Option<String>,
    had_row_at: Option<Instant>,
}

impl PostgresSource {
    fn target(&self) -> Target<'_> {
        Target { database: self.tenant_database.as_deref(), had_row_at: self.had_row_at }
    }

    /// Runs a statement, although the tables may be missing.
    async fn send(&self, sql: &str, values: Values<'_>) -> Result<Vec<PgRow>, SourceError> {
        let statement =
            Statement { sql, schema: &self.schema, has_replay_position: self.has_replay_position, values };
        self.pool.query(self.target(), &statement).await
    }

    /// Checks the tables if that is due. The caller puts the result back into `checked_at` once its statement has succeeded.
    async fn check_tables(&mut self) -> Result<Instant, SourceError> {
        if let Some(checked_at) = self.checked_at.take().filter(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(checked_at);
        }
        self.cursor = None;
        let tables = self.usable_tables().await?;
        self.has_replay_position = tables.is("has_replay_position")?;
        self.sequence = text_literal(tables.readable_sequence()?.as_deref());
        Ok(Instant::now())
    }

    async fn query(&mut self, sql: &str, values: Values<'_>) -> Result<Vec<PgRow>, SourceError> {
        let checked_at = self.check_tables().await?;
        let rows = self.send(sql, values).await?;
        self.checked_at = Some(checked_at);
        Ok(rows)
    }

    async fn query_selected(&mut self, sql: &str, rows: &[RowKey]) -> Result<Vec<PgRow>, SourceError> {
        let [seqs, times] = key_arrays(rows);
        self.query(sql, &[("seqs", &seqs), ("times", &times)]).await
    }

    /// Runs a statement that has `{head}`, and moves the cursor. The result has at least one row.
    async fn read(&mut self, sql: &str, values: Values<'_>) -> Result<Vec<PgRow>, SourceError> {
        loop {
            let (checked_at, started) = (self.check_tables().await?, Instant::now());
            let used = self.cursor.take().filter(|cursor| started < cursor.full_scan_due);
            let ([position, xmax, open], mark) = (Cursor::values(used.as_ref()), literal(self.mark));
            let cursor: Values<'_> =
                &[("position", &position), ("xmax", &xmax), ("open", &open), ("mark", &mark)];
            let rows = self.send(sql, &[cursor, values].concat()).await?;
            let head = rows.first().ok_or_else(not_migrated)?;
            // A new connection may reach the new primary.
            require_writable(head).inspect_err(|_| self.pool.disconnect(self.target()))?;
            let epoch = head.text("epoch")?;
            if self.epoch.take().is_some_and(|earlier| earlier != epoch) {
                continue;
            }
            let mark = head.optional_integer("held_seq")?;
            self.mark = if used.is_some() { mark.max(self.mark) } else { mark };
            self.cursor = Some(Cursor::after(head, used.as_ref(), started.elapsed())?);
            (self.epoch, self.checked_at) = (Some(epoch), Some(checked_at));
            if head.bytes("first_unmarked")?.is_some() {
                self.had_row_at = Some(started);
            }
            return Ok(rows);
        }
    }

    /// Remembers the location in the first row. Returns whether there is one.
    fn locate_reader(&mut self, rows: &[PgRow]) -> Result<bool, SourceError> {
        self.location = rows.first().map(|row| row.text("location")).transpose()?;
        Ok(self.location.is_some())
    }
}

#[async_trait]
impl Source for PostgresSource {
    fn look_interval(&self, is_idle: bool) -> Duration {
        match self.is_crowded.load(Ordering::Relaxed) {
            true if is_idle || !self.pool.is_connected(self.target()) => CONNECT_INTERVAL,
            false if is_idle => LOOK_INTERVAL,
            _ => Duration::ZERO,
        }
    }

    async fn look(&mut self) -> Result<Contents, SourceError> {
        Ok(match (self.read("{head}", &[]).await?[0].bytes("first_unmarked")?, self.mark) {
            (Some(_), _) => Contents::UnmarkedRows,
            (None, Some(_)) => Contents::OnlyHeldRows,
            (None, None) => Contents::Empty,
        })
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        self.read(include_str!("sql/extent.sql"), &[]).await?[0].extent()
    }

    async fn insert_reader(&mut self) -> Result<(), SourceError> {
        self.query(include_str!("sql/insert_reader.sql"), &[("limit", &1)]).await.map(drop)
    }

    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        duration: Duration,
    ) -> Result<bool, SourceError> {
        let values: Values<'_> = &[
            ("holder", &text_literal(holder)),
            ("previous", &text_literal(previous)),
            ("seconds", &duration.as_secs()),
            ("known_version", &VERSION),
        ];
        let rows = self.query(include_str!("sql/lease.sql"), values).await?;
        self.locate_reader(&rows)
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        let sql = "UPDATE {schema}.outbox_reader SET lease_until = DEFAULT WHERE one = 1 AND holder = {holder}::text";
        self.query(sql, &[("holder", &text_literal(holder))]).await.map(drop)
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        self.checked_at = Some(self.check_tables().await?);
        let (location, sequence) = (literal(self.location.as_ref()), self.sequence.clone());
        let values: Values<'_> = &[
            ("location", &location),
            ("sequence", &sequence),
            ("limit", &limit),
            ("max_bytes", &MAX_INLINE_BYTES),
        ];
        let page = self.read(include_str!("sql/unmarked.sql"), values).await?;
        if page[0].bytes("seq")?.is_none() {
            return Ok(None);
        }
        self.locate_reader(&page)?;
        unmarked_rows(&page, true)
    }

    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError> {
        let sql = "SELECT seq, inserted_us, headers, payload, encode(payload_bytes, 'hex') AS hex_payload
                   FROM {schema}.outbox_tasks WHERE {selected}";
        self.query_selected(sql, rows).await?.iter().map(|row| Ok((row.key()?, row.body()?))).collect()
    }

    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError> {
        let (location, after) = (literal(self.location.as_ref()), literal(Some(after)));
        let values: Values<'_> = &[("location", &location), ("after", &after), ("limit", &limit)];
        let page = self.query(include_str!("sql/held.sql"), values).await?;
        let first = page.first().ok_or_else(not_migrated)?;
        let keys = first.bytes("seq")?.map_or(&[][..], |_| &page).iter().map(Row::key);
        let mut rows = keys.collect::<Result<Vec<_>, _>>()?;
        rows.sort_unstable();
        self.mark = first.optional_integer("highest")?;
        self.locate_reader(&page)?;
        Ok(HeldRows { token: first.integer("token")?, highest: self.mark, rows, invalid: Vec::new() })
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError> {
        let [seqs, times] = key_arrays(rows);
        let values: Values<'_> = &[
            ("location", &literal(self.location.as_ref())),
            ("seqs", &seqs),
            ("times", &times),
            ("is_held", &is_held),
            ("seen", &literal(Some(seen))),
            ("token", &literal(Some(token))),
        ];
        let agreed = self.query(include_str!("sql/set_held.sql"), values).await?;
        if is_held && !agreed.is_empty() {
            self.mark = self.mark.max(rows.iter().map(|row| row.seq).max());
        }
        self.locate_reader(&agreed)
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        let sql = "UPDATE {schema}.outbox_reader SET token = {token}::bigint
                   WHERE one = 1 AND token = {seen}::bigint AND holder = {holder}::text RETURNING ctid AS location";
        let (token, seen) = (literal(Some(token)), literal(Some(seen)));
        let rows =
            self.query(sql, &[("token", &token), ("seen", &seen), ("holder", &text_literal(holder))]).await?;
        self.locate_reader(&rows)
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        let sql =
            "SELECT seq, inserted_us FROM {schema}.outbox_tasks WHERE {selected} FOR UPDATE SKIP LOCKED";
        self.query_selected(sql, rows).await?.iter().map(Row::key).collect()
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        self.query_selected("DELETE FROM {schema}.outbox_tasks WHERE {selected}", rows).await.map(drop)
    }
}
