use std::io::ErrorKind;
use std::path::Path;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::error::{Error, is_busy};
use crate::file_identity::FileIdentity;
use crate::options::SqliteOptions;

/// Before it, a reset of the WAL could lose committed transactions.
const MIN_SQLITE_VERSION: i32 = 3_051_003;

/// Each connection keeps this many statements prepared; there are fewer.
const STATEMENT_CACHE_CAPACITY: usize = 100;

pub(crate) fn check_library() -> Result<(), Error> {
    if rusqlite::version_number() >= MIN_SQLITE_VERSION {
        return Ok(());
    }
    Err(Error::unfit(format!(
        "this binary was built with SQLite {}, which can corrupt a WAL database: build it with 3.51.3 or newer",
        rusqlite::version()
    )))
}

/// Opens a connection that may write.
pub(crate) fn open(options: &SqliteOptions) -> Result<Connection, Error> {
    check_path(&options.path, options.create)?;
    let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    if options.create {
        flags |= OpenFlags::SQLITE_OPEN_CREATE;
    }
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

/// Opens a connection that only reads.
pub(crate) fn open_reader(options: &SqliteOptions) -> Result<Connection, Error> {
    let conn = open(&SqliteOptions { create: false, ..options.clone() })?;
    conn.pragma_update(None, "query_only", true)?;
    Ok(conn)
}

/// Closes a connection. The last one moves the WAL into the database, but not into one that was put in its place.
pub(crate) fn close(conn: Connection, identity: &FileIdentity) {
    if identity.check().is_err() {
        // What fails here fails at the closing as well.
        let _ = conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
    }
}

fn configure(conn: &Connection, options: &SqliteOptions) -> Result<(), Error> {
    conn.set_prepared_statement_cache_capacity(STATEMENT_CACHE_CAPACITY);
    conn.busy_timeout(options.busy_timeout)?;
    conn.pragma_update(None, "foreign_keys", true)?;
    conn.pragma_update(None, "temp_store", "memory")?;
    if !options.auto_checkpoint {
        conn.pragma_update(None, "wal_autocheckpoint", 0)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    }
    // The first look into the file: what is not a database shows here, and who keeps readers out.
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
    // What more is needed `wal` does, without the lock.
    Ok(conn.pragma_update(None, "synchronous", "normal")?)
}

/// SQLite says of all of these that it is "unable to open database file".
///
/// Looks without opening the file, and so must all code of a process that has the database open: a POSIX lock belongs to
/// the process, and closing any descriptor of the file drops all of them, SQLite's own included. An application that then
/// closes its connection takes itself for the last one and deletes the WAL that the relay still writes to.
fn check_path(path: &Path, create: bool) -> Result<(), Error> {
    let file = path.display();
    match std::fs::metadata(path) {
        Ok(meta) if meta.is_dir() => {
            Err(Error::unfit(format!("{file} is a directory: store.url must name a file in it")))
        }
        Ok(_) => check_readable(path).map_err(|error| {
            Error::unfit(format!(
                "{file} cannot be read ({error}): give the relay's user read and write access"
            ))
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => check_missing(path, create),
        Err(error) => {
            Err(Error::unfit(format!("cannot access {file} ({error}): check the path in store.url")))
        }
    }
}

#[cfg(unix)]
fn check_readable(path: &Path) -> std::io::Result<()> {
    Ok(rustix::fs::access(path, rustix::fs::Access::READ_OK)?)
}

/// SQLite finds out.
#[cfg(not(unix))]
fn check_readable(_path: &Path) -> std::io::Result<()> {
    Ok(())
}

fn check_missing(path: &Path, create: bool) -> Result<(), Error> {
    let file = path.display();
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if parent.is_some_and(|parent| !parent.is_dir()) {
        return Err(Error::unfit(format!(
            "{file} does not exist, nor does its directory: create the directory or check the path in store.url"
        )));
    }
    if create {
        return Ok(());
    }
    Err(Error::unfit(format!(
        "{file} does not exist: check the path in store.url, or create the database with `outbox migrate up`"
    )))
}

/// Says which file an error is about.
fn with_path(path: &Path, error: Error) -> Error {
    match error.0 {
        outbox_store::StoreError::Unfit(text) => Error::unfit(format!("{}: {text}", path.display())),
        other => Error(other),
    }
}
