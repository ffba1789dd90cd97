//! Reads the source while `outbox run` or `outbox work` delivers events or runs jobs.

use std::sync::Arc;

use anyhow::anyhow;
use outbox_runtime::status::SourceStatus;
use outbox_sources::Readers;
use outbox_store::Store;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

use crate::config::{ResolvedConfig, ResolvedSource};

/// The source of a process that reads one.
pub(crate) struct SourceTask<'a> {
    source: &'a ResolvedSource,
    pub(crate) status: Arc<SourceStatus>,
    /// Set when `--once` has copied the backlog, or has given up. The drain must not end before that.
    pub(crate) backlog_copied: Arc<SetOnce<()>>,
}

impl<'a> SourceTask<'a> {
    pub(crate) fn of(settings: &'a ResolvedConfig) -> Option<Self> {
        let source = settings.source.as_ref()?;
        let status = Arc::new(SourceStatus::new(source.url.to_string()));
        Some(Self { source, status, backlog_copied: Arc::default() })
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
/// committed before the call has been copied.
pub(crate) async fn beside<T, E: From<anyhow::Error>>(
    task: Option<&SourceTask<'_>>,
    store: &dyn Store,
    process: &str,
    once: bool,
    shutdown: &CancellationToken,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let Some(SourceTask { source, status, backlog_copied }) = task else { return work.await };
    let catalog = source.open().map_err(|error| source.error(&error))?;
    let store = store.sources();
    let mut readers = Readers::new(catalog, store, process, source.poll_interval, Arc::clone(status));
    let mut outcome = interrupted(Some(source), once);
    let reading = async {
        if once {
            outcome = readers.copy_backlog().await.map_err(|error| source.error(&error));
            let _ = backlog_copied.set(());
        }
        readers.run().await
    };
    let result = tokio::select! {
        result = work => result,
        never = reading => match never {},
    };
    if once && result.is_ok() {
        let swept = shutdown.run_until_cancelled(readers.sweep_all()).await;
        outcome = outcome.and(swept.unwrap_or(Ok(())).map_err(|error| source.error(&error)));
    }
    readers.close().await;
    result.and_then(|value| Ok(outcome.map(|()| value)?))
}
