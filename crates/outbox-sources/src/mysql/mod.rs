//! Implements a source on MySQL and MariaDB.
//!
//! No statement is prepared, because proxies handle that badly. Every value in a statement is an integer or a hexadecimal literal,
//! and a tenant's name is a quoted identifier.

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
use sqlx::mysql::MySqlRow;

use self::connection::{fill, identifier};
use self::pool::{Pool, PooledConnection};
use self::url::SourceUrl;
use crate::database::{Catalog, Inspection, SourceDatabase, UrlReader};
use crate::row::{MAX_INLINE_BYTES, Row};
use crate::schema::{VERSION, not_migrated, require_current, state_of};
use crate::source::{Body, Contents, Extent, HeldRows, Lease, RowKey, Source, SourceError, UnmarkedRows};

const MAX_CONNECTIONS: usize = 4;

pub(crate) struct MySqlCatalog(Arc<Pool>);

impl MySqlCatalog {
    pub(crate) fn new(url: &str, read_again: Option<UrlReader>) -> Result<Self, SourceError> {
        Ok(Self(Arc::new(Pool::new(SourceUrl::parse(url)?, read_again))))
    }
}

#[async_trait]
impl Catalog for MySqlCatalog {
    fn is_pattern(&self) -> bool {
        self.0.url().pattern.is_some()
    }

    fn warnings(&self) -> Vec<String> {
        self.0.url().warnings.clone()
    }

    fn max_connections(&self) -> usize {
        MAX_CONNECTIONS
    }

    fn migrations_sql(&self) -> String {
        ["-- SQL dialect: mysql", schema::SCRIPT, include_str!("sql/grants.sql")].join("\n")
    }

    async fn names(&self) -> Result<Vec<String>, SourceError> {
        let Some(pattern) = self.0.url().pattern.clone() else { return Ok(vec![String::new()]) };
        let rows = self.0.acquire(None).await?.query(fill(include_str!("sql/databases.sql"), &[])).await?;
        let mut names = rows.iter().map(|row| row.text("name")).collect::<Result<Vec<_>, _>>()?;
        names.retain(|name| pattern.matches(name));
        names.sort_unstable();
        Ok(names)
    }

    fn source(&self, name: &str) -> Box<dyn SourceDatabase> {
        let tenant = self.is_pattern().then(|| name.to_owned());
        Box::new(MySqlSource { pool: Arc::clone(&self.0), tenant, is_usable: false })
    }
}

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

    /// Returns whether the statement has matched a row.
    async fn execute(&mut self, sql: String) -> Result<bool, SourceError> {
        self.check_tables().await?;
        let matched = self.connect().await?.execute(sql).await?;
        self.is_usable = true;
        Ok(matched > 0)
    }

    /// Returns the first row of a query that reads `outbox_reader`.
    async fn query_reader(&mut self, sql: &str) -> Result<MySqlRow, SourceError> {
        self.query(sql).await?.pop().ok_or_else(not_migrated)
    }
}

#[async_trait]
impl Source for MySqlSource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        self.check_tables().await?;
        // This is an idle tenant's only statement. Naming the database saves the round trip that would select it.
        let qualifier = self.tenant.as_deref().map(|name| identifier(name) + ".").unwrap_or_default();
        let sql = fill(include_str!("sql/look.sql"), &[("qualifier", &qualifier)]);
        let rows = self
            .pool
            .acquire(self.tenant.as_deref())
            .await?
            .query(sql)
            .await
            .map_err(schema::absent_if_missing)?;
        self.is_usable = true;
        Ok(match rows.first() {
            None => Contents::Empty,
            Some(row) if row.integer("held")? > 0 => Contents::OnlyHeldRows,
            Some(_) => Contents::UnmarkedRows,
        })
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        self.query_reader(include_str!("sql/extent.sql")).await?.extent()
    }

    async fn lease(&mut self, holder: &str, duration: Duration) -> Result<Lease, SourceError> {
        let sql = fill(
            include_str!("sql/lease.sql"),
            &[
                ("holder", &text_literal(holder)),
                ("seconds", &duration.as_secs()),
                ("known_version", &VERSION),
            ],
        );
        if self.execute(sql).await? {
            return Ok(Lease::Granted);
        }
        let row =
            self.query_reader("SELECT version, min_version, holder FROM outbox_reader WHERE one = 1").await?;
        require_current(&state_of(&row)?)?;
        Ok(Lease::HeldBy(row.text("holder")?))
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        let holder = text_literal(holder);
        let sql = format!(
            "UPDATE outbox_reader SET lease_until = '2000-01-01' WHERE one = 1 AND holder = {holder}"
        );
        self.execute(sql).await.map(drop)
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        let sql =
            fill(include_str!("sql/unmarked.sql"), &[("limit", &limit), ("max_bytes", &MAX_INLINE_BYTES)]);
        let rows = self.query(sql).await?;
        let Some(first) = rows.first() else { return Ok(None) };
        let token = first.optional_integer("token")?.ok_or_else(not_migrated)?;
        let rows = rows.iter().map(Row::source_row).collect::<Result<_, _>>()?;
        Ok(Some(UnmarkedRows { token, rows }))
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
        let mut rows = match first.optional_integer("seq")? {
            Some(_) => page.iter().map(Row::identity).collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        rows.sort_unstable_by_key(|row| row.key);
        Ok(HeldRows { token: first.integer("token")?, highest: first.optional_integer("highest")?, rows })
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError> {
        let sql = fill(
            include_str!("sql/set_held.sql"),
            &[
                ("is_held", &is_held),
                ("seen", &seen),
                ("token", &token),
                ("selected_rows", &selected_rows(rows)),
            ],
        );
        self.execute(sql).await
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        let holder = text_literal(holder);
        self.execute(format!(
            "UPDATE outbox_reader SET token = {token} WHERE one = 1 AND token = {seen} AND holder = {holder}"
        ))
        .await
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        let sql = fill(include_str!("sql/unlocked.sql"), &[("selected_rows", &selected_rows(rows))]);
        self.query(sql).await?.iter().map(Row::key).collect()
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        self.execute(format!("DELETE task FROM {}", selected_rows(rows))).await.map(drop)
    }
}

#[async_trait]
impl SourceDatabase for MySqlSource {
    async fn schema_state(&mut self) -> Result<SchemaState, SourceError> {
        schema::state(&mut *self.connect().await?).await
    }

    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        schema::migrate(&mut *self.connect().await?).await
    }

    async fn inspect(&mut self) -> Result<Inspection, SourceError> {
        self.unmarked(0).await?;
        self.set_held(&[], true, 0, 0).await?;
        self.unlocked(&[]).await?;
        self.delete(&[]).await?;
        self.execute(
            "UPDATE outbox_reader SET holder = holder, lease_until = lease_until WHERE one = 0".to_owned(),
        )
        .await?;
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
