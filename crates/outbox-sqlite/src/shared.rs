//! State shared between a store and its claimers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::file_identity::FileIdentity;
use crate::options::SqliteOptions;
use crate::writer::Writer;

/// The write connection, options and wake-up signals of one store.
pub(crate) struct Shared {
    pub(crate) options: SqliteOptions,
    pub(crate) writer: Writer,
    pub(crate) signals: Signals,
    pub(crate) identity: Arc<FileIdentity>,
}

/// Counters that wake idle claimers after this store's own commits. SQLite's `data_version` only reflects
/// commits by other connections.
#[derive(Default)]
pub(crate) struct Signals {
    claimable: AtomicU64,
    settles: AtomicU64,
}

impl Signals {
    /// Returns a counter that increases whenever rows may have become claimable.
    pub(crate) fn claimable(&self) -> u64 {
        self.claimable.load(Ordering::Acquire)
    }

    /// Returns a counter that increases each time a claim is settled.
    pub(crate) fn settles(&self) -> u64 {
        self.settles.load(Ordering::Acquire)
    }

    pub(crate) fn raise_claimable(&self) {
        self.claimable.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn raise_settles(&self) {
        self.settles.fetch_add(1, Ordering::Release);
    }
}
