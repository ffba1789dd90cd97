//! What a store and its claimers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::file_identity::FileIdentity;
use crate::options::SqliteOptions;
use crate::writer::Writer;

/// The way to the database, and what claimers are to hear.
pub(crate) struct Shared {
    pub(crate) options: SqliteOptions,
    pub(crate) writer: Writer,
    pub(crate) signals: Signals,
    pub(crate) identity: Arc<FileIdentity>,
}

/// Counts commits of this process that idle claimers must hear of; those of others show in the data version.
#[derive(Default)]
pub(crate) struct Signals {
    claimable: AtomicU64,
    settles: AtomicU64,
}

impl Signals {
    /// Grows when rows may have become claimable.
    pub(crate) fn claimable(&self) -> u64 {
        self.claimable.load(Ordering::Acquire)
    }

    /// Grows with each settle.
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
