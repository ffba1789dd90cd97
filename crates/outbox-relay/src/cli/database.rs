//! Opens the configured store and verifies its schema version.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use outbox_store::{Address, ReadAgain, SchemaState, Store, StoreError};

use super::failure::one_line;
use crate::config::{ConfigError, ResolvedConfig, ResolvedStore, secrets};

/// The error for a configuration without queues. The settings that it suggests can be pasted into
/// `outbox.toml` unchanged.
pub(super) const NO_QUEUE: &str = r#"no queue is configured. To get started, add the lines `queues.default.sink = "out"` and `sinks.out.type = "stdout"` to outbox.toml"#;

/// Creates the store without contacting the server, so that the relay can start before the database is up. A
/// SQLite file is opened immediately.
pub(super) async fn open_lazily(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    Ok(store(settings, false).await?)
}

/// Opens an existing database and checks that it responds.
pub(super) async fn open(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, false).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// Opens the database like [`open`], but creates the SQLite file if it does not exist.
pub(super) async fn create(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, true).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// Opens and pings the database. Unlike [`open`], it does not add the URL to errors.
pub(super) async fn connect(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let store = store(settings, create).await?;
    store.ping().await?;
    Ok(store)
}

/// Checks any files that the URL refers to, such as TLS certificates.
pub(super) fn check_files(store: &ResolvedStore) -> Result<(), ConfigError> {
    let checked = store.database.check_files(store.url.expose());
    checked.map_err(|error| ConfigError::from(format!("store: {}", one_line(&error.into()))))
}

/// Opens the database and checks that its schema version is compatible with this binary.
pub(super) async fn migrated(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    let store = open(settings).await?;
    let state = store.schema_state().await.with_context(|| format!("cannot use {}", settings.store.url))?;
    require_current(&state).with_context(|| format!("cannot use {}", settings.store.url))?;
    Ok(store)
}

/// Checks that the schema is up to date. If it is not, the error explains what to do.
pub(super) fn require_current(state: &SchemaState) -> anyhow::Result<()> {
    match *state {
        SchemaState::Current { .. } => Ok(()),
        SchemaState::Missing => Err(anyhow!("the database has no outbox tables: run `outbox migrate up`")),
        SchemaState::Behind { applied: 0, .. } => Err(anyhow!(
            "the outbox tables exist but their migration history is empty, as in a schema-only copy: \
             run `outbox migrate up`"
        )),
        SchemaState::Behind { applied, needed } if applied >= needed => Err(anyhow!(
            "a migration before version {applied} is missing, for example because an index build was interrupted: run `outbox migrate up`"
        )),
        SchemaState::Behind { applied, needed } => Err(anyhow!(
            "the database is at migration {applied} and this binary needs {needed}: run `outbox migrate up`, or apply the output of \
             `outbox migrate sql --after {applied}`"
        )),
        SchemaState::Newer { applied, known } => Err(newer(applied, known)),
    }
}

/// Returns the error for a database whose schema is too new for this binary.
pub(super) fn newer(applied: i64, known: i64) -> anyhow::Error {
    anyhow!(
        "the database is at migration {applied}, but this binary supports only up to {known}: use the newer outbox version that migrated the database"
    )
}

async fn store(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let ResolvedStore { url, database, .. } = &settings.store;
    let read_again = url.file().map(Path::to_owned).map(|file| -> ReadAgain {
        let database = Arc::clone(database);
        Arc::new(move || {
            let url = secrets::read_url(&file).map_err(|error| error.to_string())?;
            database.understood(&url).map_err(|error| error.to_string())
        })
    });
    let address = Address { url: url.expose().to_owned(), read_again };
    database.open(&address, &settings.relay, create).await
}
