//! Reads the source while a relay or a worker delivers events or runs jobs.

use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::anyhow;
use outbox_runtime::status::SourceStatus;
use outbox_sources::{Catalog, Presence, Readers, SourceError};
use outbox_store::Store;
use tokio::sync::{SetOnce, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::config::{ConfigError, ResolvedConfig, ResolvedSource};
use crate::pipeline::Drains;

/// A source that does not respond must not prevent a start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The usual advice does not work here, because `outbox migrate up` does not know a client's configuration.
const ABSENT: &str = "the database or its table outbox_tasks does not exist: check the URL, and create the tables with the client's `migrate`";

/// The source of a process that reads one.
pub(crate) struct SourceTask<'a> {
    source: &'a ResolvedSource,
    pub(crate) status: Arc<SourceStatus>,
    /// Set when `--once` has copied the backlog, or has given up. The drain must not end before that.
    pub(crate) backlog_copied: Arc<SetOnce<()>>,
    drains: Option<DrainRequests>,
}

/// A worker's requests for a drain, on their way to the relay.
struct DrainRequests {
    from_worker: watch::Receiver<Option<u64>>,
    to_relay: watch::Sender<Option<u64>>,
    error: Arc<OnceLock<String>>,
}

impl<'a> SourceTask<'a> {
    pub(crate) fn of(settings: &'a ResolvedConfig) -> Option<Self> {
        let source = settings.source.as_ref()?;
        let status = Arc::new(SourceStatus::new(source.url.to_string()));
        Some(Self { source, status, backlog_copied: Arc::default(), drains: None })
    }

    /// Delays each request for a drain until the backlog has been copied, because jobs enqueue to the source.
    pub(crate) fn copy_before(&mut self, drains: Drains) -> Drains {
        let (to_relay, requests) = watch::channel(None);
        let error = Arc::clone(&drains.source_error);
        self.drains = Some(DrainRequests { from_worker: drains.requests, to_relay, error });
        Drains { requests, ..drains }
    }

    async fn read(&self, readers: &mut Readers<'_>) -> Infallible {
        let Some(DrainRequests { from_worker, to_relay, error }) = &self.drains else {
            match readers.run().await {}
        };
        let mut requests = from_worker.clone();
        loop {
            tokio::select! {
                never = readers.run() => match never {},
                Ok(()) = requests.changed() => {}
            }
            let request = *requests.borrow_and_update();
            // A source that has failed would delay every further drain by its timeout, and the worker fails anyway.
            if error.get().is_none()
                && let Err(cause) = readers.copy_backlog().await
            {
                let _ = error.set(self.source.error(&cause).to_string());
            }
            to_relay.send_replace(request);
        }
    }

    /// Fails if a client's application has a setup in which its work would not be run. An unreachable source passes.
    async fn check_setup(&self, catalog: &dyn Catalog, presence: &mut Presence<'_>) -> Result<(), String> {
        // One broken tenant must not stop the others.
        let probe = async {
            match catalog.is_pattern() {
                true => catalog.names().await.map(drop),
                false => catalog.source("").try_privileges().await.map(drop),
            }
        };
        match timeout(PROBE_TIMEOUT, probe).await {
            Ok(Err(SourceError::Absent(_))) => return Err(self.source.error(&ABSENT).to_string()),
            Ok(Err(error @ (SourceError::Denied(_) | SourceError::IsStore))) => {
                return Err(self.source.error(&error).to_string());
            }
            _ => {}
        }
        self.source.require_writers_included(catalog).await?;
        presence.check().await.map_err(|other_store| self.source.error(&other_store).to_string())
    }
}

/// Returns the result of a command that a signal ends before it has copied the source's backlog.
pub(crate) fn interrupted(source: Option<&ResolvedSource>, once: bool) -> anyhow::Result<()> {
    match source.filter(|_| once) {
        Some(source) => Err(anyhow!("interrupted before the rows of the source {} were copied", source.url)),
        None => Ok(()),
    }
}

/// Reads the source, if there is one, until `work` ends, and returns its result. With `once`, it fails unless every row that was
/// committed before the call has been copied. A client's process also fails if another store reads the source.
pub(crate) async fn beside<T, E: From<anyhow::Error> + From<ConfigError>>(
    task: Option<&SourceTask<'_>>,
    store: &dyn Store,
    process: &str,
    once: bool,
    shutdown: &CancellationToken,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let Some(task @ SourceTask { source, status, backlog_copied, .. }) = task else { return work.await };
    let open = || source.open().map_err(|error| source.error(&error));
    let mut readers =
        Readers::new(open()?, store.sources(), process, source.poll_interval, Arc::clone(status));
    let mut presence = None;
    if source.writers.is_some() {
        let (catalog, presence) = (open()?, presence.insert(readers.presence(store)));
        let checked = shutdown.run_until_cancelled(Box::pin(task.check_setup(&*catalog, presence))).await;
        catalog.close().await;
        checked.transpose().map_err(ConfigError::from)?;
    }
    let mut outcome = interrupted(Some(source), once);
    let reading = async {
        if once {
            outcome = readers.copy_backlog().await.map_err(|error| source.error(&error));
            let _ = backlog_copied.set(());
        }
        task.read(&mut readers).await
    };
    let mut other_store = None;
    let watching = async {
        if let Some(presence) = &mut presence {
            other_store = Some(Box::pin(presence.run()).await);
            shutdown.cancel();
        }
        pending::<Infallible>().await
    };
    let result = tokio::select! {
        result = work => result,
        never = reading => match never {},
        never = watching => match never {},
    };
    if once && result.is_ok() {
        let swept = shutdown.run_until_cancelled(readers.sweep_all()).await;
        outcome = outcome.and(swept.unwrap_or(Ok(())).map_err(|error| source.error(&error)));
    }
    readers.close().await;
    if let Some(presence) = presence {
        presence.close().await;
    }
    if let Some(other_store) = other_store {
        return Err(ConfigError::from(source.error(&other_store).to_string()).into());
    }
    result.and_then(|value| Ok(outcome.map(|()| value)?))
}
