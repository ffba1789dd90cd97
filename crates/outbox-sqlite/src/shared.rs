//! State shared between a store and its claimers.

use std::sync::Arc;

use crate::file_identity::FileIdentity;
use crate::options::SqliteOptions;
use crate::watch::Watcher;
use crate::writer::Writer;

/// The write connection, options and watcher of one store.
pub(crate) struct Shared {
    pub(crate) options: SqliteOptions,
    pub(crate) writer: Writer,
    pub(crate) watcher: Watcher,
    pub(crate) identity: Arc<FileIdentity>,
}
