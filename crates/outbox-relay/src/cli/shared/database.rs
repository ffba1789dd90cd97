//! Opens the configured store and verifies its schema version.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use outbox_admin::access::{result_or_lock, unless_blocked};
use outbox_runtime::process::schema;
use outbox_sqlite::SqliteOptions;
use outbox_store::{Address, ExponentialBackoff, ReadAgain, Refused, SchemaState, Store, StoreError};
use tokio_util::sync::CancellationToken;

use super::failure::one_line;
use super::out;
use crate::config::{ConfigError, ResolvedConfig, ResolvedStore, secrets};

/// The error for a configuration without queues. The settings that it suggests can be pasted into
/// `outbox.toml` unchanged.
pub(crate) const NO_QUEUE: &str = r#"no queue is configured. To get started, add the lines `queues.default.sink = "out"` and `sinks.out.type = "stdout"` to outbox.toml"#;

/// The backoff between attempts to reach the database at startup.
const CONNECT_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(200), longest: Duration::from_secs(5) };

/// Maximum number of connection attempts with `--once`. Such a command typically runs from a timer, so
/// waiting forever would let processes pile up.
const MAX_DRAIN_CONNECT_ATTEMPTS: u32 = 5;

/// How long the engine of a worker with `once` waits for a database that may be starting. The clients replace an
/// engine that is not ready after 60 seconds.
const ENGINE_CONNECT_TIMEOUT: Duration = Duration::from_secs(45);

/// How long a process waits for an unreachable database at startup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitLimit {
    Unlimited,
    /// [`MAX_DRAIN_CONNECT_ATTEMPTS`], for a command with `--once`.
    Attempts,
    /// [`ENGINE_CONNECT_TIMEOUT`].
    Timeout,
}

impl WaitLimit {
    pub(crate) fn of_command(once: bool) -> Self {
        if once { Self::Attempts } else { Self::Unlimited }
    }
}

/// Creates the store without contacting the server, so that the relay can start before the database is up. A
/// SQLite file is opened immediately.
pub(crate) async fn open_lazily(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    Ok(store(settings, manages_store(settings)).await?)
}

/// A client's migrations reach only the application's databases. If those are sources, the process creates and migrates the store.
fn manages_store(settings: &ResolvedConfig) -> bool {
    settings.source.as_ref().is_some_and(|source| source.writers.is_some())
}

/// Opens an existing database and checks that it responds.
pub(crate) async fn open(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, false).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// Opens the database like [`open`], but creates the SQLite file if it does not exist.
pub(crate) async fn create(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    connect(settings, true).await.with_context(|| format!("cannot use {}", settings.store.url))
}

/// Opens and pings the database. Unlike [`open`], it does not add the URL to errors.
pub(crate) async fn connect(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let store = store(settings, create).await?;
    store.ping().await?;
    Ok(store)
}

/// Switches a SQLite file to WAL mode if another tool has migrated it, which a script in a transaction cannot do.
pub(crate) async fn enable_wal(settings: &ResolvedConfig, store: &dyn Store) -> anyhow::Result<()> {
    // SQLite rejects a schema for its journal mode only if no migration is pending, so `migrate` changes nothing else.
    if settings.store.engine == "sqlite" && matches!(store.schema_state().await, Err(StoreError::Unfit(_))) {
        store.migrate().await?;
        out::note("switched the SQLite file to WAL mode");
    }
    Ok(())
}

/// Checks any files that the URL refers to, such as TLS certificates.
pub(crate) fn check_files(store: &ResolvedStore) -> Result<(), ConfigError> {
    let checked = store.database.check_files(store.url.expose());
    checked.map_err(|error| ConfigError::from(format!("store: {}", one_line(&error.into()))))
}

/// Opens the database and checks that its schema version is compatible with this binary.
pub(crate) async fn migrated(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    let store = open(settings).await?;
    let state = unless_blocked(&*store, store.schema_state()).await;
    require_usable(settings, state)?;
    Ok(store)
}

/// Opens the database like [`migrated`], but skips the version check if a table lock prevents it. The caller can
/// then report that lock.
pub(crate) async fn for_diagnosis(settings: &ResolvedConfig) -> anyhow::Result<Arc<dyn Store>> {
    let store = open(settings).await?;
    if let Ok(state) = result_or_lock(&*store, store.schema_state()).await {
        require_usable(settings, state)?;
    }
    Ok(store)
}

/// Returns whether the SQLite file or the outbox's tables are known to be missing. Any other failure returns false.
pub(crate) async fn has_no_outbox(settings: &ResolvedConfig) -> bool {
    let ResolvedStore { url, engine, misplaced, .. } = &settings.store;
    if *engine == "sqlite"
        && SqliteOptions::from_url(url.expose(), "")
            .is_ok_and(|file| matches!(file.path.try_exists(), Ok(false)))
    {
        return misplaced.is_none();
    }
    let Ok(store) = connect(settings, false).await else { return false };
    let state = unless_blocked(&*store, store.schema_state()).await;
    store.close().await;
    matches!(state, Ok(SchemaState::Missing))
}

fn require_usable(settings: &ResolvedConfig, state: Result<SchemaState, StoreError>) -> anyhow::Result<()> {
    let checked = state
        .map_err(anyhow::Error::from)
        .and_then(|state| schema::require_current(&state).map_err(anyhow::Error::msg));
    checked.with_context(|| format!("cannot use {}", settings.store.url))
}

/// Waits for the database and verifies its schema. Returns false if shutdown is requested first.
///
/// Retries while the server is unreachable, up to the limit. Other errors, such as
/// an authentication failure, are returned immediately because waiting would not fix them.
pub(crate) async fn wait_until_ready(
    settings: &ResolvedConfig,
    store: &Arc<dyn Store>,
    limit: WaitLimit,
    shutdown: &CancellationToken,
) -> anyhow::Result<bool> {
    let url = &settings.store.url;
    let (max_attempts, timeout) = match limit {
        _ if !settings.store.database.can_become_available() => (1, Duration::MAX),
        WaitLimit::Unlimited => (u32::MAX, Duration::MAX),
        WaitLimit::Attempts => (MAX_DRAIN_CONNECT_ATTEMPTS, Duration::MAX),
        WaitLimit::Timeout => (u32::MAX, ENGINE_CONNECT_TIMEOUT),
    };
    // With `--once`, only the final error is reported.
    let logs_progress = limit != WaitLimit::Attempts;
    let (mut failures, mut last_error) = (0, None);
    let connecting = async {
        loop {
            match store.schema_state().await {
                Err(StoreError::Unavailable(error))
                    if failures + 1 < max_attempts && !error.is::<Refused>() =>
                {
                    if failures == 0 && logs_progress {
                        tracing::warn!(store = %url, %error, "database is unavailable; waiting for it");
                    }
                    last_error = Some(error);
                }
                state => return state,
            }
            failures += 1;
            tokio::time::sleep(CONNECT_BACKOFF.pause(failures, rand::random())).await;
        }
    };
    let connecting = tokio::time::timeout(timeout, connecting);
    let Some(state) = shutdown.run_until_cancelled(connecting).await else { return Ok(false) };
    let state = state.unwrap_or_else(|_| {
        let cause = last_error.unwrap_or_else(|| "the server does not respond".into());
        Err(StoreError::Unavailable(format!("gave up after {} seconds: {cause}", timeout.as_secs()).into()))
    });
    if failures > 0 && logs_progress && state.is_ok() {
        tracing::info!(store = %url, "connected to the database");
    }
    if manages_store(settings) && matches!(state, Ok(SchemaState::Missing | SchemaState::Behind { .. })) {
        let migrated = shutdown.run_until_cancelled(store.migrate()).await.transpose();
        return Ok(migrated.with_context(|| format!("cannot migrate the store {url}"))?.is_some());
    }
    require_usable(settings, state).map(|()| true)
}

pub(crate) fn migration_interrupted() -> anyhow::Error {
    anyhow!("the migration was interrupted: run `outbox migrate up` again")
}

/// Returns the error for a database whose schema is too new for this binary.
pub(crate) fn newer(applied: i64, known: i64) -> anyhow::Error {
    anyhow!(schema::newer(applied, known))
}

async fn store(settings: &ResolvedConfig, create: bool) -> Result<Arc<dyn Store>, StoreError> {
    let ResolvedStore { url, database, misplaced, .. } = &settings.store;
    if let Some(problem) = misplaced {
        return Err(StoreError::Unfit(problem.clone()));
    }
    let read_again = url.file().map(Path::to_owned).map(|file| -> ReadAgain {
        let database = Arc::clone(database);
        Arc::new(move || {
            let url = secrets::read_url(&file).map_err(|error| error.to_string())?;
            database.normalize_url(&url).map_err(|error| error.to_string())
        })
    });
    let address = Address { url: url.expose().to_owned(), read_again };
    database.open(&address, &settings.relay, create).await
}
