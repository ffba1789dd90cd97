//! Keeps a reader for each database that the source's URL matches, as tenants come and go.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{abortable, join_all};
use futures_util::stream::FuturesUnordered;
use outbox_runtime::status::SourceStatus;
use outbox_store::sources::SourceStore;
use outbox_store::{LogLimit, Store};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::database::Catalog;
use crate::names::NO_TENANT;
use crate::presence::Presence;
use crate::protocol::{MAX_ROWS, Protocol, lease};
use crate::reader::{DISCOVERY_INTERVAL, ONCE_RETRY_INTERVAL, ONCE_TIMEOUT, Reader, before, gave_up};
use crate::scheduler::{Activity, Scheduler};
use crate::source::SourceError;
use crate::used_tenant::register_used_tenant;

/// An error names at most this many tenants.
const MAX_NAMED_TENANTS: usize = 20;

/// Reads a single source, or all tenants, into the store. Its futures may be cancelled at any time.
pub struct Readers<'s> {
    catalog: Box<dyn Catalog>,
    store: &'s dyn SourceStore,
    process: String,
    poll_interval: Duration,
    scheduler: Arc<Scheduler>,
    /// With a pattern, each expansion counts as a turn, and the tenants have statuses of their own.
    status: Arc<SourceStatus>,
    readers: BTreeMap<String, Arc<Mutex<Reader<'s>>>>,
    /// The readers whose backlog `copy_backlog` has copied.
    copied: BTreeSet<String>,
    failure_log: LogLimit,
}

impl<'s> Readers<'s> {
    /// `process` is the name that other processes report while this one has a lease.
    pub fn new(
        catalog: Box<dyn Catalog>,
        store: &'s dyn SourceStore,
        process: &str,
        poll_interval: Duration,
        status: Arc<SourceStatus>,
    ) -> Self {
        let process = lease::unique_process(process);
        let scheduler = Arc::new(Scheduler::new(catalog.max_connections()));
        let (readers, copied, failure_log) = Default::default();
        Self { catalog, store, process, poll_interval, scheduler, status, readers, copied, failure_log }
    }

    /// Returns this process's watch for other stores.
    pub fn presence(&self, store: &'s dyn Store) -> Presence<'s> {
        Presence::new(self.catalog.for_one_caller(), store, self.process.clone(), Arc::clone(&self.status))
    }

    /// Copies rows until the future is dropped. It retries after any error.
    pub async fn run(&mut self) -> Infallible {
        let (mut running, mut handles, mut pause) = (FuturesUnordered::new(), HashMap::new(), Duration::ZERO);
        loop {
            let discover = async {
                sleep(pause).await;
                // The status has the error, and the known tenants are still read.
                let _ = self.discover().await;
            };
            let read = async {
                while running.next().await.is_some() {}
                pending::<Infallible>().await
            };
            tokio::select! {
                () = discover => pause = DISCOVERY_INTERVAL,
                never = read => match never {},
            }
            for (name, reader) in &self.readers {
                if !handles.contains_key(name) {
                    let reader = Arc::clone(reader);
                    let (future, handle) = abortable(async move { reader.lock().await.run().await });
                    running.push(future);
                    handles.insert(name.clone(), handle);
                }
            }
            handles
                .extract_if(|name, _| !self.readers.contains_key(name))
                .for_each(|(_, handle)| handle.abort());
        }
    }

    /// Returns once the store has every row that was committed before the call, whichever process has copied it.
    ///
    /// # Errors
    /// Fails if a source has made no progress for 20 seconds, but only after it has copied the others.
    pub async fn copy_backlog(&mut self) -> Result<(), SourceError> {
        let (deadline, mut cause) = (Instant::now() + ONCE_TIMEOUT, None);
        while let Err(error) = before(deadline, self.discover()).await.ok_or_else(|| gave_up(cause.take()))? {
            cause = Some(error.to_string());
            sleep(ONCE_RETRY_INTERVAL).await;
        }
        let copies = self
            .readers
            .iter()
            .map(|(name, reader)| async move { (name, reader.lock().await.copy_backlog().await) });
        let results = join_all(copies).await;
        self.copied =
            results.iter().filter(|(_, result)| result.is_ok()).map(|(name, _)| (*name).clone()).collect();
        self.combine(results)?;
        self.require_tenants().await
    }

    /// Deletes all finished rows of the sources whose backlog was copied, unless another process is responsible for that.
    ///
    /// # Errors
    /// Fails if no page of a source has been swept for 20 seconds.
    pub async fn sweep_all(&mut self) -> Result<(), SourceError> {
        let copied = self.readers.iter().filter(|(name, _)| self.copied.contains(*name));
        let sweeps =
            copied.map(|(name, reader)| async move { (name, reader.lock().await.sweep_all().await) });
        self.combine(join_all(sweeps).await)
    }

    /// Deletes the finished rows and releases the leases, as far as that is possible in a short time.
    pub async fn close(self) {
        join_all(self.readers.values().map(|reader| async { reader.lock().await.close().await })).await;
        self.catalog.close().await;
    }

    /// Adds a reader for each new match, and removes those of the databases that are gone.
    async fn discover(&mut self) -> Result<(), SourceError> {
        let names = self.expand().await.inspect_err(|error| self.failed(&error.to_string()))?;
        for (name, _) in self.readers.extract_if(.., |name, _| names.binary_search(name).is_err()) {
            info!(tenant = name, "a database no longer matches the source's pattern");
            self.status.remove_tenant(&name);
        }
        let (is_pattern, is_first) = (self.catalog.is_pattern(), self.readers.is_empty());
        if is_pattern && is_first && !names.is_empty() {
            info!(matches = names.len(), "expanded the source's pattern");
        }
        for name in names {
            self.readers.entry(name).or_insert_with_key(|name| {
                if !is_first {
                    info!(tenant = name, "a new database matches the source's pattern");
                }
                let status = if is_pattern { self.status.add_tenant(name) } else { Arc::clone(&self.status) };
                let source = self.catalog.source(name);
                let protocol = Protocol::new(source, name.clone(), self.store, &self.process, MAX_ROWS);
                Arc::new(Mutex::new(Reader::new(
                    protocol,
                    self.poll_interval,
                    Arc::clone(&self.scheduler),
                    status,
                )))
            });
        }
        if let Err(error) = self.require_tenants().await {
            self.failed(&error.to_string());
        } else if is_pattern {
            self.status.record_turn(Duration::ZERO);
            if self.failure_log.reset() {
                info!("the source's tenants are being found again");
            }
        }
        Ok(())
    }

    /// Returns the names of the sources, once it is safe to read them.
    async fn expand(&self) -> Result<Vec<String>, SourceError> {
        let _slot = self.scheduler.slot(Activity::Busy).await;
        let names = self.catalog.names().await?;
        if self.catalog.is_pattern() && self.readers.is_empty() {
            register_used_tenant(self.store, &*self.catalog, names.clone()).await?;
        }
        Ok(names)
    }

    /// Fails if the pattern has no tenant, or may have one that this process cannot see.
    async fn require_tenants(&mut self) -> Result<(), SourceError> {
        if self.catalog.is_pattern() && self.status.tenant_count() == 0 {
            return Err(NO_TENANT.into());
        }
        let _slot = self.scheduler.slot(Activity::Busy).await;
        self.catalog.require_all_visible().await
    }

    fn failed(&mut self, error: &str) {
        if self.status.record_error(error, Duration::ZERO) | self.failure_log.is_due() {
            warn!(source = self.status.url(), error, "cannot find the source's tenants; retrying");
        }
    }

    /// Turns the results of all readers into one, whose error names the tenants.
    fn combine(&self, results: Vec<(&String, Result<(), SourceError>)>) -> Result<(), SourceError> {
        if !self.catalog.is_pattern() {
            return results.into_iter().try_for_each(|(_, result)| result);
        }
        let errors = results.into_iter().filter_map(|(name, result)| Some((name, result.err()?)));
        let mut errors: Vec<_> = errors.map(|(name, error)| format!("tenant {name}: {error}")).collect();
        let count = errors.len();
        errors.truncate(MAX_NAMED_TENANTS);
        match count {
            0 => Ok(()),
            _ => Err(format!(
                "{count} of {} tenants failed: {}",
                self.status.tenant_count(),
                errors.join("; ")
            )
            .into()),
        }
    }
}
