//! Detects when the open database file or its WAL has been replaced, renamed or deleted.
//!
//! SQLite keeps using the old file in that case. The relay would never see events written to the new file,
//! and a checkpoint of the old WAL would corrupt a backup that was copied over the database.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::error::Error;

/// Identifies the database file and the WAL that the store opened.
///
/// The checks use only file metadata. See `connection::check_path` for why they must not open the database
/// file.
pub(crate) struct FileIdentity {
    database: PathBuf,
    wal: PathBuf,
    database_id: Option<FileId>,
    /// Unset until the WAL exists. A new database does not have one.
    wal_id: OnceLock<FileId>,
}

/// A file's device number and inode number.
type FileId = (u64, u64);

impl FileIdentity {
    /// Records the identity of an open database. `opened` is the path reported by SQLite, with symbolic links
    /// resolved.
    pub(crate) fn new(database: &Path, opened: Option<&str>) -> Self {
        let mut wal = opened.map_or_else(|| database.as_os_str().to_owned(), Into::into);
        wal.push("-wal");
        Self {
            database: database.to_owned(),
            wal: PathBuf::from(wal),
            database_id: file_id(database).ok().flatten(),
            wal_id: OnceLock::new(),
        }
    }

    pub(crate) fn wal(&self) -> &Path {
        &self.wal
    }

    /// Records the identity of the WAL. Call this once a connection has the WAL open, because from then on
    /// SQLite itself will not delete the WAL.
    pub(crate) fn record_wal(&self) {
        if let Ok(Some(found)) = file_id(&self.wal) {
            self.wal_id.get_or_init(|| found);
        }
    }

    /// Fails if the database file or its WAL was replaced, renamed or deleted. The check takes about two
    /// microseconds.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(opened) = self.database_id {
            match file_id(&self.database) {
                Ok(None) => return Err(file_changed(&self.database, "was renamed or deleted")),
                Ok(Some(found)) if found != opened => {
                    return Err(file_changed(&self.database, "was replaced"));
                }
                // A failure to read the metadata does not prove that the file has changed.
                Ok(Some(_)) | Err(_) => {}
            }
        }
        match (self.wal_id.get(), file_id(&self.wal)) {
            (Some(opened), Ok(found)) if found != Some(*opened) => {
                Err(file_changed(&self.wal, "was removed or replaced"))
            }
            _ => Ok(()),
        }
    }
}

fn file_changed(file: &Path, change: &str) -> Error {
    Error::unfit(format!(
        "{} {change} while the relay had it open: restart the relay to open the current file. Before you \
         restore a backup, stop the application and the relay, and remove the -wal and -shm files",
        file.display()
    ))
}

/// Returns the file's identity, or `None` if the file does not exist.
fn file_id(path: &Path) -> std::io::Result<Option<FileId>> {
    match std::fs::metadata(path) {
        Ok(found) => Ok(Some((found.dev(), found.ino()))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
