//! From settings to a store.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use outbox_store::{Address, ReadAgain, SchemaState, Store, StoreError};

use super::failure::one_line;
use crate::config::{ConfigError, ResolvedConfig, ResolvedStore, secrets};

/// Said wherever a command needs a queue and none is configured. The keys can be pasted into a file as they are.
pub(super) const NO_QUEUE: &str = r#"no queue is configured. To get started, add the lines `queues.default.sink = "out"` and `sinks.out.type = "stdout"` to outbox.toml"#;

/// Makes the store, for a relay that waits for its server: a file is opened, a server is not asked yet.
pub(super) async fn open_lazily(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    Ok(store(settings, false).await?)
}

/// Opens the database as it is, and sees that it answers.
pub(super) async fn open(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, false).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// As [`open`]; a file that is missing is created.
pub(super) async fn create(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, true).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// As [`open`] and [`create`], for who has named the database already.
pub(super) async fn connect(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let store = store(settings, create).await?;
    store.ping().await?;
    Ok(store)
}

/// Looks at the files that the URL names, if it does.
pub(super) fn check_files(store: &ResolvedStore) -> Result<(), ConfigError> {
    let checked = store.database.check_files(store.url.expose());
    checked.map_err(|error| ConfigError::from(format!("store: {}", one_line(&error.into()))))
}

/// Opens the database and makes sure that its schema is what this binary needs.
pub(super) async fn migrated(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    let store = open(settings).await?;
    let state = store.schema_state().await.with_context(|| format!("cannot use {}", settings.store.url))?;
    require_current(&state).with_context(|| format!("cannot use {}", settings.store.url))?;
    Ok(store)
}

/// What to do about a schema that is not what this binary needs.
pub(super) fn require_current(state: &SchemaState) -> anyhow::Result<()> {
    match *state {
        SchemaState::Current { .. } => Ok(()),
        SchemaState::Missing => Err(anyhow!("the database has no outbox tables: run `outbox migrate up`")),
        SchemaState::Behind { applied: 0, .. } => Err(anyhow!(
            "the outbox tables exist but their migration history is empty, as in a schema-only copy: \
             run `outbox migrate up`"
        )),
        SchemaState::Behind { applied, needed } if applied >= needed => Err(anyhow!(
            "a migration before {applied} is missing, for example an interrupted index build: run `outbox migrate up`"
        )),
        SchemaState::Behind { applied, needed } => Err(anyhow!(
            "the database is at migration {applied} and this binary needs {needed}: run `outbox migrate up`, or apply the output of \
             `outbox migrate sql --after {applied}`"
        )),
        SchemaState::Newer { applied, known } => Err(newer(applied, known)),
    }
}

/// A database that this binary must not touch.
pub(super) fn newer(applied: i64, known: i64) -> anyhow::Error {
    anyhow!(
        "the database is at migration {applied}, but this binary supports only up to {known}: use the newer outbox version that migrated it"
    )
}

async fn store(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let ResolvedStore { url, database, .. } = &settings.store;
    let read_again = url.file().map(Path::to_owned).map(|file| -> ReadAgain {
        let database = Arc::clone(database);
        Arc::new(move || {
            let url = secrets::url_in(&file).map_err(|error| error.to_string())?;
            database.understood(&url).map_err(|error| error.to_string())
        })
    });
    let address = Address { url: url.expose().to_owned(), read_again };
    database.open(&address, &settings.relay, create).await
}
