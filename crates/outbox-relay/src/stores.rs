//! Selects the database engine from the scheme of `store.url`.

use std::sync::Arc;

use outbox_postgres::{PasswordCache, source_login};
use outbox_sinks::internal::SecretCommand;
use outbox_sinks::secret::SecretUrl;
use outbox_sources::{PostgresLogin, Settings};
use outbox_store::Database;
use serde::{Deserialize, Serialize};

/// The supported forms of `store.url`, for error messages.
pub(crate) const URLS: &str = "sqlite://PATH or postgres://USER@HOST/DATABASE";

/// Returns the default settings of a source, which logs in to PostgreSQL as a store does.
pub(crate) fn source_settings() -> Settings<'static> {
    let login = PostgresLogin { parse: source_login::parse, connect: source_login::connect };
    Settings { postgres_login: Some(login), ..Settings::default() }
}

/// The `[store]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StoreOptions {
    pub(crate) url: SecretUrl,
    /// Distinguishes this database's events from those of other databases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) password_command: Option<SecretCommand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) postgres: Option<outbox_postgres::Config>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sqlite: Option<outbox_sqlite::Config>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            url: SecretUrl::new("sqlite://outbox.db"),
            name: None,
            password_command: None,
            postgres: None,
            sqlite: None,
        }
    }
}

/// The reason why `[store]` does not select an engine.
pub(crate) enum EngineError {
    UnknownScheme,
    /// The configuration has a `[store.ENGINE]` table for this engine, but the URL selects a different one.
    ForeignTable(&'static str),
    /// `password_command` is set, but the engine has no passwords.
    UnusedPassword,
}

impl StoreOptions {
    /// Returns the name of the selected engine, and the engine configured with its `[store.ENGINE]` table.
    pub(crate) fn engine(&self) -> Result<(&'static str, Arc<dyn Database>), EngineError> {
        let (name, database): (_, Arc<dyn Database>) = match self.url.expose().split_once(':') {
            Some(("sqlite", _)) if self.password_command.is_some() => {
                return Err(EngineError::UnusedPassword);
            }
            Some(("sqlite", _)) => ("sqlite", Arc::new(self.sqlite.clone().unwrap_or_default())),
            Some(("postgres" | "postgresql", _)) => ("postgres", self.postgres()),
            _ => return Err(EngineError::UnknownScheme),
        };
        let tables = [("postgres", self.postgres.is_some()), ("sqlite", self.sqlite.is_some())];
        match tables.into_iter().find(|&(table, is_set)| is_set && table != name) {
            Some((table, _)) => Err(EngineError::ForeignTable(table)),
            None => Ok((name, database)),
        }
    }

    fn postgres(&self) -> Arc<dyn Database> {
        let password = self.password_command.clone().map(|command| {
            let fetch = move || command.clone().run("store.password_command", "password");
            Arc::new(PasswordCache::new(fetch, SecretCommand::TIMEOUT))
        });
        Arc::new(outbox_postgres::Config { password, ..self.postgres.clone().unwrap_or_default() })
    }

    pub(crate) fn name_problem(&self) -> Option<String> {
        let name = self.name.as_deref()?;
        let rule = outbox_sources::names::check(name).err()?;
        Some(format!("store.name = {name:?}: {rule}, such as \"shard-1\""))
    }
}
