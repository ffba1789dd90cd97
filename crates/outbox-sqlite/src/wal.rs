//! Flushes to the disk that nobody waits for but the relay.

use std::fs::{File, OpenOptions};

use crate::error::Error;
use crate::file_identity::FileIdentity;

/// The WAL of a database that is open.
///
/// With `synchronous = FULL` SQLite flushes it while it holds the write lock, and everybody who writes waits for the disk too.
/// Flushed afterwards, what was committed is as safe: its frames are in the file, or a checkpoint has moved them on, which flushes
/// both files.
#[derive(Default)]
pub(crate) struct Wal {
    file: Option<File>,
}

impl Wal {
    /// From now on a power cut undoes nothing that has been committed.
    pub(crate) fn flush(&mut self, identity: &FileIdentity) -> Result<(), Error> {
        let flushed = match &self.file {
            Some(file) => file.sync_data(),
            // SQLite holds no lock on this file that closing it could drop. Some systems flush only what may be written.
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
