//! Flushes the write-ahead log (WAL) to disk without holding the write lock.

use std::fs::{File, OpenOptions};

use crate::error::Error;
use crate::file_identity::FileIdentity;

/// The WAL file of an open database.
///
/// With `synchronous = FULL`, SQLite flushes the WAL while it holds the write lock, so every other writer
/// waits for the disk too. Flushing after the commit is equally durable. Either the commit's frames are still
/// in the WAL, or a checkpoint has copied them to the database and flushed both files.
#[derive(Default)]
pub(crate) struct Wal {
    file: Option<File>,
}

impl Wal {
    /// Flushes the WAL, so that all commits so far survive a power failure.
    pub(crate) fn flush(&mut self, identity: &FileIdentity) -> Result<(), Error> {
        let flushed = match &self.file {
            Some(file) => file.sync_data(),
            // Closing a file drops the process's locks on that file. Opening the WAL here is still safe,
            // because SQLite does not lock the WAL file. The file is opened for writing because some systems
            // cannot flush a read-only handle.
            None => OpenOptions::new().read(true).write(true).open(identity.wal()).and_then(|file| {
                file.sync_data()?;
                self.file = Some(file);
                Ok(())
            }),
        };
        flushed.map_err(|error| {
            Error::unavailable(format!("cannot flush {} to disk: {error}", identity.wal().display()))
        })
    }

    #[cfg(test)]
    pub(crate) fn has_flushed(&self) -> bool {
        self.file.is_some()
    }
}
