//! Tests a source's statements and its script on real servers.

mod commit_order;
mod connections;
mod crashes;
mod cursor;
mod tables;

use std::time::Duration;

use anyhow::Result;
use outbox_postgres::source_login;
use outbox_store::sources::RowKey;
use outbox_tests::postgres::{self, Postgres};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::time::Instant;

use super::{PostgresCatalog, PostgresSource};
use crate::{PostgresLogin, Settings, Source, SourceDatabase};

/// A migrated database, with an administrator's connection.
struct Fixture {
    url: String,
    db: PgConnection,
    source: PostgresSource,
}

impl Fixture {
    async fn new() -> Result<Self> {
        Self::on(postgres::shared()).await
    }

    async fn on(server: &Postgres) -> Result<Self> {
        let url = server.create_database().await?;
        let mut source = open(&url, "public");
        source.migrate().await?;
        Ok(Self { db: PgConnection::connect(&url).await?, url, source })
    }

    async fn connect(&self) -> Result<PgConnection> {
        Ok(PgConnection::connect(&self.url).await?)
    }

    async fn run(&mut self, sql: &str) -> Result<()> {
        run(&mut self.db, sql).await
    }
}

fn defaults() -> Settings<'static> {
    let login = PostgresLogin { parse: source_login::parse, connect: source_login::connect };
    Settings { postgres_login: Some(login), ..Settings::default() }
}

fn open(url: &str, schema: &str) -> PostgresSource {
    PostgresCatalog::new(Settings { url, schema: Some(schema), ..defaults() }).unwrap().postgres_source("")
}

async fn run(connection: &mut PgConnection, sql: &str) -> Result<()> {
    Ok(sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await.map(drop)?)
}

fn insert(key: &str) -> String {
    format!(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '{key}') ON CONFLICT DO NOTHING;"
    )
}

/// A periodic full scan would hide a fault of the cursor.
fn without_full_scan(source: &mut PostgresSource) -> &mut PostgresSource {
    source.checked_at = source.checked_at.map(|_| Instant::now());
    if let Some(cursor) = &mut source.cursor {
        cursor.full_scan_due = Instant::now() + Duration::from_hours(1);
    }
    source
}

async fn unmarked(source: &mut PostgresSource, limit: usize) -> Result<Vec<(RowKey, String)>> {
    let rows = without_full_scan(source).unmarked(limit).await?.into_iter().flat_map(|page| page.rows);
    rows.map(|row| Ok((row.key, String::from_utf8(row.aggregate_id.unwrap_or_default())?))).collect()
}

/// Deletes the unmarked rows, and returns their aggregate ids.
async fn take(source: &mut PostgresSource) -> Result<Vec<String>> {
    let (rows, ids): (Vec<_>, _) = unmarked(source, 1000).await?.into_iter().unzip();
    source.delete(&rows).await?;
    Ok(ids)
}
