//! Implements a source on MySQL and MariaDB.
//!
//! No statement is prepared, because proxies handle that badly. Every value in a statement is an integer or a hexadecimal literal,
//! and a tenant's name is a quoted identifier.

mod catalog;
mod connection;
mod pool;
mod row;
mod schema;
mod server;
mod url;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::SchemaState;
use outbox_store::sources::RowKey;
use sqlx::mysql::MySqlRow;

pub(crate) use self::catalog::MySqlCatalog;
use self::connection::{fill, identifier};
use self::pool::{Pool, PooledConnection};
use crate::database::{Inspection, Location, SourceDatabase};
use crate::row::{MAX_INLINE_BYTES, Row, unmarked_rows};
use crate::schema::{VERSION, absent, not_migrated};
use crate::source::{Body, Contents, Extent, HeldRows, Source, SourceError, UnmarkedRows};
use crate::sql::Values;

struct MySqlSource {
    pool: Arc<Pool>,
    /// The name of the database, unless the URL has it.
    tenant: Option<String>,
    /// Whether the tables have been checked, and every statement since then has succeeded.
    is_usable: bool,
}

impl MySqlSource {
    /// Returns a connection to the source's database, whose tables may be missing.
    async fn connect(&self) -> Result<PooledConnection<'_>, SourceError> {
        let mut connection = self.pool.acquire(self.tenant.as_deref()).await?;
        connection.select(self.tenant.as_deref()).await?;
        Ok(connection)
    }

    /// Checks the tables if that is due. The caller sets `is_usable` again once its statement has succeeded.
    async fn check_tables(&mut self) -> Result<(), SourceError> {
        if !std::mem::take(&mut self.is_usable) {
            schema::require_usable(&mut *self.connect().await?).await?;
        }
        Ok(())
    }

    async fn query(&mut self, sql: impl Into<String>) -> Result<Vec<MySqlRow>, SourceError> {
        self.check_tables().await?;
        let rows = self.connect().await?.query(sql).await?;
        self.is_usable = true;
        Ok(rows)
    }

    /// Runs a statement that has the condition `{writable}`. Returns whether it has matched a row, and fails if that condition is false.
    async fn execute(&mut self, sql: &str, values: Values<'_>) -> Result<bool, SourceError> {
        let sql = fill(sql, values);
        self.check_tables().await?;
        let mut connection = self.connect().await?;
        let has_matched = connection.execute(sql).await? > 0;
        if !has_matched {
            connection.require_writable().await?;
        }
        drop(connection);
        self.is_usable = true;
        Ok(has_matched)
    }

    /// Inserts the row of `outbox_reader` if a new event is among the first `rows` rows.
    async fn insert_reader_for(&self, rows: usize) -> Result<(), SourceError> {
        let sql = fill(include_str!("sql/insert_reader.sql"), &[("limit", &rows)]);
        self.connect().await?.execute(sql).await.map(drop).map_err(schema::insert_error)
    }
}

#[async_trait]
impl Source for MySqlSource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        self.check_tables().await?;
        // This is an idle tenant's only statement. Naming the database saves the round trip that would select it.
        let qualifier = self.tenant.as_deref().map(|name| identifier(name) + ".").unwrap_or_default();
        let sql = fill(include_str!("sql/look.sql"), &[("qualifier", &qualifier)]);
        let row = self.pool.acquire(self.tenant.as_deref()).await?.query_if_writable(sql).await?;
        self.is_usable = true;
        Ok(match row.optional_integer("held")? {
            None => Contents::Empty,
            Some(1..) => Contents::OnlyHeldRows,
            Some(_) => Contents::UnmarkedRows,
        })
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        self.query(fill(include_str!("sql/extent.sql"), &[])).await?.pop().ok_or_else(not_migrated)?.extent()
    }

    async fn insert_reader(&mut self) -> Result<(), SourceError> {
        self.insert_reader_for(1).await
    }

    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        duration: Duration,
    ) -> Result<bool, SourceError> {
        let (holder, previous) =
            (text_literal(holder), previous.map_or_else(|| "NULL".to_owned(), text_literal));
        let seconds = duration.as_secs();
        self.execute(
            include_str!("sql/lease.sql"),
            &[
                ("holder", &holder),
                ("previous", &previous),
                ("seconds", &seconds),
                ("known_version", &VERSION),
            ],
        )
        .await
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        let sql = "UPDATE outbox_reader SET lease_until = '2000-01-01' WHERE one = 1 AND holder = {holder} AND {writable}";
        self.execute(sql, &[("holder", &text_literal(holder))]).await.map(drop)
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        let sql =
            fill(include_str!("sql/unmarked.sql"), &[("limit", &limit), ("max_bytes", &MAX_INLINE_BYTES)]);
        unmarked_rows(&self.query(sql).await?, false)
    }

    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError> {
        let sql = format!(
            "SELECT task.seq, task.inserted_us, task.headers, task.payload FROM {}",
            selected_rows(rows)
        );
        self.query(sql).await?.into_iter().map(|row| Ok((row.key()?, row.body()?))).collect()
    }

    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError> {
        let sql = fill(include_str!("sql/held.sql"), &[("after", &after), ("limit", &limit)]);
        let page = self.query(sql).await?;
        let first = page.first().ok_or_else(not_migrated)?;
        let (mut rows, mut invalid) = (Vec::new(), Vec::new());
        for row in &page {
            match row.optional_integer("held")? {
                None => {}
                Some(1) => rows.push(row.key()?),
                Some(_) => invalid.push(row.key()?),
            }
        }
        rows.sort_unstable();
        Ok(HeldRows {
            token: first.integer("token")?,
            highest: first.optional_integer("highest")?,
            rows,
            invalid,
        })
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError> {
        self.execute(
            include_str!("sql/set_held.sql"),
            &[
                ("is_held", &is_held),
                ("seen", &seen),
                ("token", &token),
                ("selected_rows", &selected_rows(rows)),
            ],
        )
        .await
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        let sql = "UPDATE outbox_reader SET token = {token} WHERE one = 1 AND token = {seen} AND holder = {holder} AND {writable}";
        self.execute(sql, &[("token", &token), ("seen", &seen), ("holder", &text_literal(holder))]).await
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        let sql = fill(include_str!("sql/unlocked.sql"), &[("selected_rows", &selected_rows(rows))]);
        self.query(sql).await?.iter().map(Row::key).collect()
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        let sql = "DELETE task FROM {selected_rows} WHERE {writable}";
        self.execute(sql, &[("selected_rows", &selected_rows(rows))]).await.map(drop)
    }
}

#[async_trait]
impl SourceDatabase for MySqlSource {
    async fn schema_state(&mut self) -> Result<SchemaState, SourceError> {
        schema::state(&mut *self.connect().await?).await
    }

    async fn locate(&mut self) -> Result<Location, SourceError> {
        let row =
            self.connect().await?.query(include_str!("sql/locate.sql")).await?.pop().ok_or_else(absent)?;
        Ok(Location::Server { server: row.text("server")?, database: row.text("name")? })
    }

    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        schema::migrate(&mut *self.connect().await?).await
    }

    async fn try_privileges(&mut self) -> Result<Inspection, SourceError> {
        self.unmarked(0).await?;
        self.set_held(&[], true, 0, 0).await?;
        self.unlocked(&[]).await?;
        self.delete(&[]).await?;
        self.execute(
            "UPDATE outbox_reader SET holder = holder, lease_until = lease_until WHERE one = 0",
            &[],
        )
        .await?;
        if self.extent().await?.reader.is_none() {
            self.insert_reader_for(0).await?;
        }
        Ok(self.connect().await?.server.clone())
    }
}

fn text_literal(text: &str) -> String {
    format!("_utf8mb4 x'{}'", hex::encode(text))
}

fn selected_rows(rows: &[RowKey]) -> String {
    let keys: Vec<_> = rows.iter().map(|row| [row.seq, row.inserted_us]).collect();
    fill(include_str!("sql/selected_rows.sql"), &[("keys", &serde_json::json!(keys))])
}
