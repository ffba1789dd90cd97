//! Opens an application's file for one operation. Between operations, the file may be deleted, replaced or restored.
//!
//! Only SQLite may open the database and its `-shm` file. Closing any other descriptor would drop this process's locks on them.

use std::fs::{self, Metadata, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use outbox_sqlite::{CHECKPOINT_PAGES, check_library};
use rusqlite::{Connection, ErrorCode, OpenFlags, TransactionBehavior};

use crate::database::Location;
use crate::source::SourceError;

const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

const ACCESS_HINT: &str = "give the relay's user read and write access to the file and its directory";

/// Identifies a file, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    pub(super) fn of(file: &Metadata) -> Self {
        Self { device: file.dev(), inode: file.ino() }
    }

    pub(super) fn at(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().as_ref().map(Self::of)
    }
}

impl From<FileId> for Location {
    fn from(FileId { device, inode }: FileId) -> Self {
        Self::File { device, inode }
    }
}

/// Returns the path of the database's write-ahead log (WAL), which is beside the target of a symbolic link.
pub(super) fn wal_of(database: &Path) -> PathBuf {
    let mut wal = fs::canonicalize(database).unwrap_or_else(|_| database.to_owned()).into_os_string();
    wal.push("-wal");
    wal.into()
}

/// Runs blocking calls on another thread. They finish even if the future is dropped.
pub(super) async fn unblock<T: Send + 'static>(
    calls: impl FnOnce() -> Result<T, SourceError> + Send + 'static,
) -> Result<T, SourceError> {
    tokio::task::spawn_blocking(calls).await.map_err(|error| error.to_string())?
}

/// Opens the file for one operation. It never creates the file.
pub(super) fn with_file<T>(
    path: &Path,
    operation: impl FnOnce(&mut OpenFile) -> Result<T, SourceError>,
) -> Result<T, SourceError> {
    // Deleting the file can make any step fail.
    OpenFile::open(path.to_owned()).and_then(|mut file| operation(&mut file)).map_err(|error| {
        match path.try_exists() {
            Ok(false) => SourceError::Absent(format!(
                "{} does not exist: check the path in source.url, or let your application create the file",
                path.display()
            )),
            Ok(true) | Err(_) => error,
        }
    })
}

pub(super) struct OpenFile {
    connection: Connection,
    path: PathBuf,
    id: FileId,
    has_written_wal: bool,
}

impl OpenFile {
    fn open(path: PathBuf) -> Result<Self, SourceError> {
        check_library()?;
        let shown = path.display();
        let id = match fs::metadata(&path) {
            Ok(file) if file.is_file() => FileId::of(&file),
            Ok(_) => return Err(format!("{shown} is not a file: check the path in source.url").into()),
            Err(error) => return Err(format!("cannot access {shown}: {error}; {ACCESS_HINT}").into()),
        };
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(&path, flags)?;
        // Reading would leave -wal and -shm files of this user behind, which could lock the application out.
        if connection.is_readonly("main")? {
            return Err(format!("{shown} cannot be written: {ACCESS_HINT}").into());
        }
        connection.busy_timeout(LOCK_TIMEOUT)?;
        Ok(Self { connection, path, id, has_written_wal: false })
    }

    /// Runs queries in one snapshot.
    pub(super) fn read<T>(
        &mut self,
        queries: impl FnOnce(&Connection) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        self.transaction(TransactionBehavior::Deferred, queries)
    }

    /// Runs statements under the write lock.
    pub(super) fn write<T>(
        &mut self,
        statements: impl FnOnce(&Connection) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let (connection, is_wal) = (&self.connection, self.is_wal()?);
        if is_wal {
            // The application must not wait for the disk too, and its own checkpoints come first, as in a store.
            connection.pragma_update(None, "synchronous", "normal")?;
            connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
        }
        let result = self.transaction(TransactionBehavior::Immediate, statements)?;
        self.has_written_wal = is_wal;
        Ok(result)
    }

    fn transaction<T>(
        &mut self,
        behavior: TransactionBehavior,
        statements: impl FnOnce(&Connection) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let transaction = rusqlite::Transaction::new_unchecked(&self.connection, behavior)?;
        let result = statements(&transaction);
        // SQLite finds the WAL by its name, so it may belong to the new file.
        if self.is_replaced() {
            return Err(format!("{} was replaced while it was being read", self.path.display()).into());
        }
        let value = result?;
        transaction.commit()?;
        Ok(value)
    }

    /// Makes all commits so far survive a power failure. Without a WAL, they are on disk before they are visible.
    pub(super) fn flush(&self) -> Result<(), SourceError> {
        if !self.is_wal()? {
            return Ok(());
        }
        let wal = wal_of(&self.path);
        let flushed = OpenOptions::new().write(true).open(&wal).and_then(|file| file.sync_data());
        flushed.map_err(|error| format!("cannot flush {} to disk: {error}", wal.display()).into())
    }

    fn is_wal(&self) -> Result<bool, SourceError> {
        Ok(self.connection.pragma_query_value(None, "journal_mode", |row| row.get::<_, String>(0))? == "wal")
    }

    fn is_replaced(&self) -> bool {
        FileId::at(&self.path) != Some(self.id)
    }
}

impl Drop for OpenFile {
    /// SQLite leaves the WAL of a replaced file behind, and the next connection would apply it to the new file. Emptying it moves its
    /// pages into the old file.
    fn drop(&mut self) {
        if self.has_written_wal && self.is_replaced() {
            // If this fails, another connection has the old file open, and the WAL is its responsibility.
            let _ = self.connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)");
        }
    }
}

impl From<rusqlite::Error> for SourceError {
    fn from(error: rusqlite::Error) -> Self {
        let hint = match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
                "end the transaction or the paused process that has locked the file, and do not set locking_mode = EXCLUSIVE"
            }
            Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => ACCESS_HINT,
            Some(ErrorCode::NotADatabase) => "source.url must match only unencrypted SQLite databases",
            Some(ErrorCode::DatabaseCorrupt) => {
                "run `PRAGMA integrity_check` in the sqlite3 tool, and restore a backup"
            }
            Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure) => "check the file's disk",
            _ => "compare the tables with those that `outbox migrate sql --source` prints",
        };
        match error {
            // This variant's own text repeats the whole statement.
            rusqlite::Error::SqlInputError { msg, .. } => format!("{msg}; {hint}").into(),
            error => format!("{error}; {hint}").into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(path: &Path, value: i64) {
        let sql = format!("PRAGMA journal_mode = WAL; CREATE TABLE numbers AS SELECT {value} AS value");
        Connection::open(path).unwrap().execute_batch(&sql).unwrap();
    }

    #[test]
    fn a_write_never_reaches_a_file_that_has_replaced_the_open_one() {
        for is_replaced_before_commit in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let [path, backup] = ["shop.db", "backup"].map(|name| directory.path().join(name));
            create(&path, 1);
            create(&backup, 2);
            let mut file = OpenFile::open(path.clone()).unwrap();
            let written = file.write(|connection| {
                connection.execute_batch("UPDATE numbers SET value = 3")?;
                if is_replaced_before_commit {
                    fs::rename(&backup, &path).unwrap();
                }
                Ok(())
            });
            assert_eq!(written.is_err(), is_replaced_before_commit);
            if !is_replaced_before_commit {
                fs::rename(&backup, &path).unwrap();
            }
            drop(file);
            let value =
                Connection::open(&path).unwrap().query_row("SELECT value FROM numbers", [], |row| row.get(0));
            assert_eq!(value, Ok(2));
        }
    }
}
