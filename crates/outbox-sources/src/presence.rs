//! Finds out whether another store is reading the source, and shows other stores that this one is.
//!
//! Two stores would both fire the schedules, and each would miss the other's jobs. A token that does not agree proves nothing,
//! because its store may be lost. The proof of a living store is that one of its processes takes or renews a lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use outbox_runtime::status::SourceStatus;
use outbox_store::Store;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::database::{Catalog, SourceDatabase};
use crate::protocol::agrees;
use crate::protocol::lease::{self, LEASE_DURATION, LEASE_RENEWAL_INTERVAL};
use crate::source::{INITIAL_TOKEN, ReaderRow, SourceError};

/// How often a starting process reads the leases of another store, until they are renewed or have ended.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// A source that is unreachable or has very many tenants must not prevent a start.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

const RELEASE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Another store is reading the source.
#[derive(Debug, thiserror::Error)]
#[error(
    "the process {process} is reading it into another store. All workers and relays of a source need the same store.url. In \
     containers or on several machines, that must be a PostgreSQL database"
)]
pub struct OtherStore {
    process: String,
}

/// A process's watch for other stores. It uses one connection.
pub struct Presence<'s> {
    catalog: Box<dyn Catalog>,
    store: &'s dyn Store,
    /// The same as that of the process's readers, so that they share the lease.
    process: String,
    status: Arc<SourceStatus>,
    /// The end of each source's lease when it was last read.
    lease_ends: BTreeMap<String, i64>,
    /// The first source that this store has read. Its lease is kept even while it has no rows.
    anchor: Option<String>,
}

impl<'s> Presence<'s> {
    pub(crate) fn new(
        catalog: Box<dyn Catalog>,
        store: &'s dyn Store,
        process: String,
        status: Arc<SourceStatus>,
    ) -> Self {
        Self { catalog, store, process, status, lease_ends: BTreeMap::new(), anchor: None }
    }

    /// Fails if another store is reading the source. It waits for the end of any lease that a dead store has left.
    pub async fn check(&mut self) -> Result<(), OtherStore> {
        let names = timeout(SEARCH_TIMEOUT, self.catalog.names()).await;
        let mut foreign = self.search(names.ok().and_then(Result::ok).unwrap_or_default()).await?;
        while !foreign.is_empty() {
            sleep(WATCH_INTERVAL).await;
            foreign = self.search(foreign).await?;
        }
        Ok(())
    }

    /// Keeps a lease, until it finds that another store is reading the source.
    pub async fn run(&mut self) -> OtherStore {
        loop {
            if let Err(error) = self.keep_lease().await {
                // The readers report the errors.
                debug!(%error, "cannot keep the source's lease");
                self.anchor = None;
            }
            sleep(LEASE_RENEWAL_INTERVAL).await;
            let names = match self.catalog.is_pattern() {
                // A reader stands by for a tenant that has rows for another store.
                true => {
                    let tenants = self.status.report().tenants.into_iter();
                    tenants
                        .filter(|tenant| tenant.lease_holder.is_some())
                        .filter_map(|tenant| tenant.name)
                        .collect()
                }
                false => vec![String::new()],
            };
            if let Err(other_store) = self.search(names).await {
                return other_store;
            }
        }
    }

    /// Releases the lease, as far as that is possible in a short time.
    pub async fn close(self) {
        if let Some(name) = &self.anchor {
            let holder = lease::holder(&self.process, name);
            let _ = timeout(RELEASE_TIMEOUT, self.catalog.source(name).release(&holder)).await;
        }
        self.catalog.close().await;
    }

    /// Returns those of the named sources whose lease belongs to another store. Fails if such a lease has changed since it was last read.
    async fn search(&mut self, names: Vec<String>) -> Result<Vec<String>, OtherStore> {
        let leases = stream::iter(names).filter_map(async |name| {
            let reader = self.catalog.source(&name).extent().await.ok()?.reader?;
            let process = self.foreign_process(&name, &reader).await.ok()?;
            Some((name, reader.lease_until, process))
        });
        let leases: Vec<_> = leases.take_until(sleep(SEARCH_TIMEOUT)).collect().await;
        let mut foreign = Vec::new();
        for (name, end, process) in leases {
            let has_changed = self.lease_ends.insert(name.clone(), end).is_some_and(|earlier| earlier != end);
            match process {
                Some(process) if has_changed => return Err(OtherStore { process }),
                Some(_) => foreign.push(name),
                None => {}
            }
        }
        Ok(foreign)
    }

    /// Returns the process that has the lease, if neither it nor the source's token belongs to this store.
    async fn foreign_process(&self, name: &str, reader: &ReaderRow) -> Result<Option<String>, SourceError> {
        let Some(holder) = reader.holder.as_deref().filter(|_| reader.is_leased) else { return Ok(None) };
        if holder == lease::holder(&self.process, name) || self.has_read(name, reader).await? {
            return Ok(None);
        }
        // This store's own processes also have a token that does not agree, during a reset or between two reads.
        let (process, own) = (lease::process_name(holder), lease::process_name(&self.process));
        let relays = self.store.admin().relays().await?;
        let is_peer = process != own && relays.iter().any(|peer| lease::shortened(&peer.relay) == process);
        Ok((!is_peer).then(|| process.to_owned()))
    }

    async fn has_read(&self, name: &str, reader: &ReaderRow) -> Result<bool, SourceError> {
        Ok(self.store.sources().state(name).await?.is_some_and(|state| agrees(state, reader.token)))
    }

    /// The readers renew a lease only while there are rows.
    async fn keep_lease(&mut self) -> Result<(), SourceError> {
        if !self.catalog.allows_idle_writes() {
            return Ok(());
        }
        if self.anchor.is_none() {
            self.anchor = self.find_anchor().await?;
        }
        let Some(name) = &self.anchor else { return Ok(()) };
        let (mut source, holder) = (self.catalog.source(name), lease::holder(&self.process, name));
        let extent = source.extent().await?;
        let Some(reader) = extent.reader.filter(|_| extent.highest.is_none()) else { return Ok(()) };
        lease::require_same_name(name, &reader)?;
        if reader.is_leased && reader.holder.as_ref() != Some(&holder) {
            return Ok(());
        }
        // A tenant that has never been read may be a template, whose copies must not have a holder.
        if reader.token == INITIAL_TOKEN && name.is_empty() {
            self.take_unused(&mut *source, &holder, &reader).await?;
        } else if self.has_read(name, &reader).await? {
            source.lease(&holder, reader.holder.as_deref(), LEASE_DURATION).await?;
        }
        Ok(())
    }

    async fn find_anchor(&self) -> Result<Option<String>, SourceError> {
        if !self.catalog.is_pattern() {
            return Ok(Some(String::new()));
        }
        let known = self.store.admin().tenants().await?;
        for name in self.catalog.names().await?.into_iter().filter(|name| known.contains(name)) {
            if let Some(reader) =
                self.catalog.source(&name).extent().await.ok().and_then(|extent| extent.reader)
                && self.has_read(&name, &reader).await?
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Gives an empty source that no store has used a token that agrees. It has no marks, so it needs no reset.
    async fn take_unused(
        &self,
        source: &mut dyn SourceDatabase,
        holder: &str,
        reader: &ReaderRow,
    ) -> Result<(), SourceError> {
        let store = self.store.sources();
        lease::register(store, "", reader).await?;
        if let Some(state) = store.state("").await?
            && source.lease(holder, reader.holder.as_deref(), LEASE_DURATION).await?
        {
            source.set_token(holder, INITIAL_TOKEN, state.seen).await?;
        }
        Ok(())
    }
}
