//! Implements a source on MySQL and MariaDB.
//!
//! No statement is prepared, because proxies handle that badly. Every value in a statement is an integer or a hexadecimal literal.

mod connection;
mod row;
mod schema;
mod server;
mod url;

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::SchemaState;

use self::connection::{Connection, fill};
use self::row::Row;
use self::url::SourceUrl;
use crate::database::{Inspection, SourceDatabase, UrlReader};
use crate::source::{Body, Contents, Extent, HeldRows, Lease, RowKey, Source, SourceError, UnmarkedRows};

/// Larger headers or payloads are read by a second statement.
const MAX_INLINE_BYTES: usize = 16 << 10;

pub(crate) fn open(
    url: &str,
    read_again: Option<UrlReader>,
) -> Result<(Box<dyn SourceDatabase>, Vec<String>), SourceError> {
    let url = SourceUrl::parse(url)?;
    let warnings = url.warnings.clone();
    Ok((Box::new(MySqlSource { url, read_again, has_connected: false, connection: None }), warnings))
}

struct MySqlSource {
    url: SourceUrl,
    read_again: Option<UrlReader>,
    has_connected: bool,
    /// A connection to a usable source. A statement takes it, and puts it back only if it succeeds.
    connection: Option<Connection>,
}

impl MySqlSource {
    /// Connects to a supported server, whose tables may be missing.
    async fn connect(&mut self) -> Result<(Connection, Inspection), SourceError> {
        // The previous URL remains in use while its file is unreadable, for example during a rotation.
        if std::mem::replace(&mut self.has_connected, true)
            && let Some(Ok(url)) = self.read_again.as_ref().map(|read| read())
        {
            self.url = SourceUrl::parse(&url).map_err(|error| format!("source.url_file: {error}"))?;
        }
        let mut connection = Connection::open(&self.url).await?;
        let inspection = server::prepare(&mut connection).await?;
        Ok((connection, inspection))
    }

    async fn take_connection(&mut self) -> Result<Connection, SourceError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let (mut connection, _) = self.connect().await?;
        schema::require_usable(&mut connection).await?;
        Ok(connection)
    }

    async fn query(&mut self, sql: impl Into<String>) -> Result<Vec<Row>, SourceError> {
        let mut connection = self.take_connection().await?;
        let rows = connection.query(sql).await?;
        self.connection = Some(connection);
        Ok(rows)
    }

    /// Returns whether the statement has matched a row.
    async fn execute(&mut self, sql: String) -> Result<bool, SourceError> {
        let mut connection = self.take_connection().await?;
        let matched = connection.execute(sql).await?;
        self.connection = Some(connection);
        Ok(matched > 0)
    }

    /// Returns the first row of a query that reads `outbox_reader`.
    async fn query_reader(&mut self, sql: &str) -> Result<Row, SourceError> {
        self.query(sql).await?.pop().ok_or_else(schema::not_migrated)
    }
}

#[async_trait]
impl Source for MySqlSource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        Ok(match self.query(include_str!("sql/look.sql")).await?.first() {
            None => Contents::Empty,
            Some(row) if row.integer("held")? > 0 => Contents::OnlyHeldRows,
            Some(_) => Contents::UnmarkedRows,
        })
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        let row = self.query_reader(include_str!("sql/extent.sql")).await?;
        Ok(Extent {
            token: row.integer("token")?,
            first_unmarked: row.optional_integer("first_unmarked")?,
            highest: row.optional_integer("highest")?,
        })
    }

    async fn lease(&mut self, holder: &str, duration: Duration) -> Result<Lease, SourceError> {
        let sql = fill(
            include_str!("sql/lease.sql"),
            &[
                ("holder", &text_literal(holder)),
                ("seconds", &duration.as_secs()),
                ("known_version", &schema::VERSION),
            ],
        );
        if self.execute(sql).await? {
            return Ok(Lease::Granted);
        }
        let row =
            self.query_reader("SELECT version, min_version, holder FROM outbox_reader WHERE one = 1").await?;
        schema::require_current(&schema::state_of(&row)?)?;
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
        let token = first.optional_integer("token")?.ok_or_else(schema::not_migrated)?;
        let rows = rows.iter().map(|row| row.source_row(MAX_INLINE_BYTES)).collect::<Result<_, _>>()?;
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
        let first = page.first().ok_or_else(schema::not_migrated)?;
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
    fn migrations_sql(&self) -> String {
        [schema::SCRIPT, include_str!("sql/grants.sql")].join("\n")
    }

    async fn schema_state(&mut self) -> Result<SchemaState, SourceError> {
        schema::state(&mut self.connect().await?.0).await
    }

    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        schema::migrate(&mut self.connect().await?.0).await
    }

    async fn inspect(&mut self) -> Result<Inspection, SourceError> {
        let (mut connection, inspection) = self.connect().await?;
        schema::require_usable(&mut connection).await?;
        self.connection = Some(connection);
        self.unmarked(0).await?;
        self.set_held(&[], true, 0, 0).await?;
        self.unlocked(&[]).await?;
        self.delete(&[]).await?;
        self.execute(
            "UPDATE outbox_reader SET holder = holder, lease_until = lease_until WHERE one = 0".to_owned(),
        )
        .await?;
        Ok(inspection)
    }
}

fn text_literal(text: &str) -> String {
    format!("_utf8mb4 x'{}'", hex::encode(text))
}

fn selected_rows(rows: &[RowKey]) -> String {
    let keys: Vec<_> = rows.iter().map(|row| [row.seq, row.inserted_us]).collect();
    fill(include_str!("sql/selected_rows.sql"), &[("keys", &serde_json::json!(keys))])
}
