//! Whether the files that are open are still those at their paths.
//!
//! SQLite goes on with a file that was replaced or deleted: what applications write into the new one is never seen, and a
//! checkpoint of the old WAL would damage a backup that was copied over the database.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::error::Error;

/// The database and its WAL as they were opened. Looks without opening them: `connection` says why.
pub(crate) struct FileIdentity {
    database: PathBuf,
    wal: PathBuf,
    database_id: Option<FileId>,
    /// A new database has none yet.
    wal_id: OnceLock<FileId>,
}

/// Device and inode.
type FileId = (u64, u64);

impl FileIdentity {
    /// Of a database that is open: `opened` is the path that SQLite made of `database`, without links.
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

    /// A connection has the WAL open: from now on nobody but a person takes it away.
    pub(crate) fn record_wal(&self) {
        if let Ok(Some(found)) = file_id(&self.wal) {
            self.wal_id.get_or_init(|| found);
        }
    }

    /// Costs two microseconds.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(opened) = self.database_id {
            match file_id(&self.database) {
                Ok(None) => return Err(file_changed(&self.database, "was renamed or deleted")),
                Ok(Some(found)) if found != opened => {
                    return Err(file_changed(&self.database, "was replaced"));
                }
                // A path that cannot be looked at says nothing of the file.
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

/// `None` when there is no such file.
#[cfg(unix)]
fn file_id(path: &Path) -> std::io::Result<Option<FileId>> {
    use std::os::unix::fs::MetadataExt;
    match std::fs::metadata(path) {
        Ok(found) => Ok(Some((found.dev(), found.ino()))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// An open file can be neither renamed nor deleted.
#[cfg(not(unix))]
fn file_id(_path: &Path) -> std::io::Result<Option<FileId>> {
    Err(std::io::ErrorKind::Unsupported.into())
}
