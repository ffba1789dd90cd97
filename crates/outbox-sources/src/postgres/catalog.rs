//! Finds the databases or schemas that a PostgreSQL source names.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;

use super::pool::{Pool, Target};
use super::url::PostgresUrl;
use super::{PostgresSource, schema};
use crate::connections::{CurrentUrl, SourceUrl};
use crate::database::{Catalog, Location, SourceDatabase};
use crate::names::Pattern;
use crate::row::Row;
use crate::settings::{Settings, is_postgres_url};
use crate::source::SourceError;

const MAX_CONNECTIONS: usize = 4;

/// The server can count one more, because it takes a moment to notice that a connection has been closed.
const MAX_CONNECTIONS_TO_DATABASES: usize = 15;

const MAX_NAME_BYTES: usize = 63;

#[derive(Clone)]
pub(crate) struct PostgresCatalog {
    pool: Arc<Pool>,
    schema: String,
    schemas: Option<Pattern>,
    discovery_database: String,
    /// The store's database and schema, if it is on PostgreSQL.
    store: Option<[String; 2]>,
    is_crowded: Arc<AtomicBool>,
}

impl PostgresCatalog {
    pub(crate) fn new(settings: Settings<'_>) -> Result<Self, String> {
        let login = settings.postgres_login.ok_or("this program cannot read PostgreSQL")?;
        let url = PostgresUrl::parse(login, settings.url)?;
        let schema = settings.schema.unwrap_or("public");
        if !(1..=MAX_NAME_BYTES).contains(&schema.len()) || schema.contains(char::is_control) {
            return Err(format!("source.schema is invalid: write a name of 1 to {MAX_NAME_BYTES} bytes"));
        }
        let schemas = Pattern::parse(schema).map_err(|problem| format!("source.schema: {problem}"))?;
        if url.is_pattern() && schemas.is_some() {
            return Err("both the database and source.schema have a *: keep only one of them".to_owned());
        }
        let store = Some(settings.store_url)
            .filter(|url| is_postgres_url(url))
            .and_then(|url| PostgresUrl::parse(login, url).ok());
        if schema == settings.store_schema && store.as_ref().is_some_and(|store| store.is_same_database(&url))
        {
            return Err("this is also the store's database and schema: remove [source] to use it as the store, or set store.url to \
                        another database"
                .to_owned());
        }
        let size = if url.is_pattern() { MAX_CONNECTIONS_TO_DATABASES } else { MAX_CONNECTIONS };
        Ok(Self {
            pool: Arc::new(Pool::new(CurrentUrl::new(url, settings.read_again), schemas.is_some(), size)),
            schema: schema.to_owned(),
            schemas,
            discovery_database: settings.discovery_database.unwrap_or("postgres").to_owned(),
            store: store.map(|store| [store.database, settings.store_schema.to_owned()]),
            is_crowded: Arc::default(),
        })
    }

    fn databases(&self) -> Option<Pattern> {
        self.pool.url.get().pattern.clone()
    }

    pub(super) fn postgres_source(&self, name: &str) -> PostgresSource {
        PostgresSource {
            pool: Arc::clone(&self.pool),
            tenant_database: self.databases().map(|_| name.to_owned()),
            schema: if self.schemas.is_some() { name } else { &self.schema }.to_owned(),
            is_crowded: Arc::clone(&self.is_crowded),
            checked_at: None,
            has_replay_position: false,
            sequence: String::new(),
            epoch: None,
            cursor: None,
            mark: None,
            location: None,
            had_row_at: None,
        }
    }

    async fn list(
        &self,
        database: Option<&str>,
        sql: &str,
        pattern: &Pattern,
    ) -> Result<Vec<String>, SourceError> {
        let sql = format!("SET LOCAL search_path = pg_catalog, pg_temp;\n{sql}");
        let rows = self.pool.run(Target { database, had_row_at: None }, &sql).await?;
        Ok(pattern.select(rows.iter().map(|row| row.text("name")).collect::<Result<_, _>>()?))
    }
}

#[async_trait]
impl Catalog for PostgresCatalog {
    fn is_pattern(&self) -> bool {
        self.schemas.is_some() || self.databases().is_some()
    }

    fn warnings(&self) -> Vec<String> {
        self.pool.url.get().warnings.clone()
    }

    fn max_connections(&self) -> usize {
        if self.databases().is_some() { MAX_CONNECTIONS_TO_DATABASES } else { MAX_CONNECTIONS }
    }

    fn migrations_sql(&self) -> String {
        let enter = match self.schemas {
            Some(_) => "-- Run this for each tenant, with its schema first in the search path.".to_owned(),
            None => schema::enter(&self.schema, self.schema != "public"),
        };
        format!(
            "-- SQL dialect: postgres\nBEGIN; {enter}\n{}COMMIT;\n{}",
            schema::SCRIPT,
            include_str!("sql/grants.sql")
        )
    }

    async fn names(&self) -> Result<Vec<String>, SourceError> {
        if let Some(pattern) = &self.schemas {
            return self.list(None, include_str!("sql/schemas.sql"), pattern).await;
        }
        let Some(pattern) = self.databases() else { return Ok(vec![String::new()]) };
        let database = &self.discovery_database;
        let names = self.list(Some(database), include_str!("sql/databases.sql"), &pattern).await.map_err(
            |error| {
                let text = format!(
                    "cannot list the databases from {database:?}, which is source.discovery_database: {error}"
                );
                if matches!(error, SourceError::Denied(_)) { SourceError::Denied(text) } else { text.into() }
            },
        )?;
        // Listing them takes a connection too.
        self.is_crowded.store(names.len() >= MAX_CONNECTIONS_TO_DATABASES, Ordering::Relaxed);
        Ok(names)
    }

    /// The catalogue shows every database and schema to every role.
    async fn require_all_visible(&self) -> Result<(), SourceError> {
        Ok(())
    }

    async fn includes(&self, location: &Location) -> Result<bool, SourceError> {
        let Location::Schema { server, database, schema, is_store } = location else { return Ok(false) };
        if *is_store {
            return Ok(self.store.as_ref().is_some_and(|store| store.each_ref() == [database, schema]));
        }
        let has_schema =
            self.schemas.as_ref().map_or(*schema == self.schema, |pattern| pattern.matches(schema));
        if !has_schema || self.databases().is_some_and(|pattern| !pattern.matches(database)) {
            return Ok(false);
        }
        match self.postgres_source(database).identify().await {
            Err(SourceError::Absent(_)) => Ok(false),
            Err(error) => Err(error),
            Ok(own) => Ok(own.text("server")? == *server && own.text("database")? == *database),
        }
    }

    fn allows_idle_writes(&self) -> bool {
        true
    }

    fn source(&self, name: &str) -> Box<dyn SourceDatabase> {
        Box::new(self.postgres_source(name))
    }

    fn for_one_caller(&self) -> Box<dyn Catalog> {
        let pool = Pool::new(Arc::clone(&self.pool.url), self.pool.is_shared, 1);
        Box::new(Self { pool: Arc::new(pool), ..self.clone() })
    }

    async fn close(&self) {
        self.pool.close().await;
    }
}
