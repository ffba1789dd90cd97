//! Opens, configures and closes SQLite connections, with specific errors for unusable files.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::error::{Error, is_busy};
use crate::file_identity::FileIdentity;
use crate::options::SqliteOptions;

/// SQLite 3.51.3. Earlier versions can corrupt the database when the WAL is reset.
const MIN_SQLITE_VERSION: i32 = 3_051_003;

/// By default, SQLite runs a checkpoint after each commit that leaves this many pages in the WAL.
///
/// The store avoids checkpoints at that moment, because the application's SQLite may have the WAL-reset bug.
/// Such a version corrupts the database if its checkpoint starts on a WAL that is already copied completely,
/// and another connection's commit resets the WAL just then. A relay wakes at the application's commit, so with
/// the same threshold it would supply both the complete checkpoint and the commit.
pub(crate) const APPLICATION_CHECKPOINT_PAGES: i64 = 1000;

/// The threshold of the relay's own connections. It bounds the WAL if the application runs no checkpoints.
pub const CHECKPOINT_PAGES: i64 = 3 * APPLICATION_CHECKPOINT_PAGES;

/// The number of prepared statements cached per connection. This is enough for all statements in this crate.
const STATEMENT_CACHE_CAPACITY: usize = 128;

/// The longest busy timeout that SQLite supports, about 24 days. rusqlite panics on a longer one.
const MAX_BUSY_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);

/// Fails if the linked SQLite has the WAL-reset bug.
pub fn check_library() -> Result<(), String> {
    if rusqlite::version_number() >= MIN_SQLITE_VERSION {
        return Ok(());
    }
    Err(format!(
        "this binary was built with SQLite {}, which can corrupt a WAL database: rebuild with SQLite 3.51.3 or newer",
        rusqlite::version()
    ))
}

/// Opens a read-write connection.
pub(crate) fn open(options: &SqliteOptions) -> Result<Connection, Error> {
    check_path(&options.path, options.create)?;
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags(&options.path, flags)
        .map_err(|error| with_path(&options.path, error.into()))?;
    configure(&conn, options).map_err(|error| with_path(&options.path, error))?;
    if conn.is_readonly("main")? {
        return Err(Error::unfit(format!(
            "{} cannot be written: give the relay's user write access to the file and its directory",
            options.path.display()
        )));
    }
    Ok(conn)
}

/// Opens a read-only connection.
pub(crate) fn open_reader(options: &SqliteOptions) -> Result<Connection, Error> {
    let conn = open(&SqliteOptions { create: false, ..options.clone() })?;
    conn.pragma_update(None, "query_only", true)?;
    Ok(conn)
}

/// Closes a connection.
///
/// SQLite checkpoints the WAL when the last connection closes. This function skips the checkpoint if the
/// database files were replaced, because the old WAL would corrupt the new database.
pub(crate) fn close(conn: Connection, identity: &FileIdentity) {
    if identity.check().is_err() {
        // Ignore the error: if this call fails, closing the connection fails too.
        let _ = conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
    }
}

fn configure(conn: &Connection, options: &SqliteOptions) -> Result<(), Error> {
    conn.set_prepared_statement_cache_capacity(STATEMENT_CACHE_CAPACITY);
    // Otherwise SQLite compiles a statement again whenever it gets a parameter that could match a partial index.
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    conn.busy_timeout(options.busy_timeout.min(MAX_BUSY_TIMEOUT))?;
    conn.pragma_update(None, "foreign_keys", true)?;
    conn.pragma_update(None, "temp_store", "memory")?;
    // On macOS, a plain `fsync` leaves the data in the drive's cache. A power failure after a checkpoint
    // could then lose transactions that the WAL no longer holds. Other systems ignore this setting.
    conn.pragma_update(None, "checkpoint_fullfsync", true)?;
    if options.auto_checkpoint {
        conn.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
    } else {
        conn.pragma_update(None, "wal_autocheckpoint", 0)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    }
    // This is the first read of the file. It fails if the file is not a database or is locked exclusively.
    conn.query_row("SELECT count(*) FROM sqlite_master", [], |_| Ok(())).map_err(|error| {
        if is_busy(&error) {
            return Error::conflict(format!(
                "cannot read {}: {error}. Another connection holds an exclusive lock, most likely an \
                 application that sets `PRAGMA locking_mode = EXCLUSIVE`. Set locking_mode to NORMAL so \
                 that the relay can share the file",
                options.path.display()
            ));
        }
        error.into()
    })?;
    // For commits that need full durability, the `wal` module flushes the WAL to disk after the write lock is
    // released.
    Ok(conn.pragma_update(None, "synchronous", "normal")?)
}

/// Checks that the path is usable, and creates a missing file if `create` is set. SQLite itself would report any
/// problem with the path as "unable to open database file".
///
/// This function must not open an existing file, because SQLite may already have it open in this process. POSIX locks
/// belong to the process, so closing any descriptor of the file drops SQLite's locks too. Without those
/// locks, an application would assume that it is the last user of the database. When closing the database,
/// the application would then delete a WAL that the relay is still writing to.
fn check_path(path: &Path, create: bool) -> Result<(), Error> {
    let file = path.display();
    match std::fs::metadata(path) {
        Ok(meta) if meta.is_dir() => Err(Error::unfit(format!(
            "{file} is a directory: set `store.url` to the path of the SQLite database file"
        ))),
        Ok(_) => check_readable(path).map_err(|error| {
            Error::unfit(format!(
                "{file} cannot be read ({error}): give the relay's user read and write access"
            ))
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => check_missing(path, create),
        Err(error) => {
            Err(Error::unfit(format!("cannot access {file} ({error}): check the path in `store.url`")))
        }
    }
}

fn check_readable(path: &Path) -> std::io::Result<()> {
    Ok(rustix::fs::access(path, rustix::fs::Access::READ_OK)?)
}

fn check_missing(path: &Path, create: bool) -> Result<(), Error> {
    let file = path.display();
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if parent.is_some_and(|parent| !parent.is_dir()) {
        return Err(Error::unfit(format!(
            "{file} does not exist, nor does its directory: create the directory or check the path in `store.url`"
        )));
    }
    if create {
        return create_private(path).map_err(|error| {
            Error::unfit(format!(
                "cannot create {file} ({error}): give the relay's user write access to its directory"
            ))
        });
    }
    Err(Error::unfit(format!(
        "{file} does not exist: check the path in store.url, or create the database with `outbox migrate up`"
    )))
}

/// Creates an empty database that only its owner can read. SQLite would let every user read it, and gives the WAL and
/// the shared memory file the mode of the database.
fn create_private(path: &Path) -> std::io::Result<()> {
    // Closing the file would drop the locks of a connection that this process has just opened on another thread.
    static CREATING: Mutex<()> = Mutex::new(());
    let _creating = CREATING.lock();
    if !path.try_exists()? {
        OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    }
    Ok(())
}

/// Prefixes the message of an `Unfit` error with the file path.
fn with_path(path: &Path, error: Error) -> Error {
    match error.0 {
        outbox_store::StoreError::Unfit(text) => Error::unfit(format!("{}: {text}", path.display())),
        other => Error(other),
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::StatementStatus;

    use super::*;

    #[test]
    fn a_claims_statement_is_compiled_only_once() {
        let conn = Connection::open_in_memory().unwrap();
        configure(&conn, &SqliteOptions::new(":memory:", "test")).unwrap();
        crate::migrations::migrate(&conn).unwrap();
        let mut statement = conn.prepare(include_str!("sql/claim/ordered/ready.sql")).unwrap();
        for limit in 1..=3 {
            assert!(!statement.exists(("default", limit)).unwrap());
        }
        assert_eq!(statement.get_status(StatementStatus::RePrepare), 0);
    }
}
