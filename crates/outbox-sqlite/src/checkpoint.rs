//! Checkpoints the write-ahead log (WAL), and truncates a WAL file that has grown large.

use std::path::Path;
use std::time::Duration;

use outbox_store::WalCheckpoint;
use rusqlite::Connection;

use crate::error::Error;

/// A larger WAL file is truncated. A smaller one is kept, because overwriting a file is faster than growing it.
/// With SQLite's automatic checkpoints, the file normally stays at about 4 MiB.
const MAX_KEPT_BYTES: u64 = 16 << 20;

/// How often one checkpoint tries to truncate the file. An attempt fails if another connection is using the WAL.
const MAX_TRUNCATE_ATTEMPTS: u32 = 20;
const TRUNCATE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Copies the WAL at `wal` into the database, without waiting for other connections.
pub(crate) fn run(conn: &Connection, wal: &Path) -> Result<WalCheckpoint, Error> {
    // A TRUNCATE checkpoint holds the write lock while it waits for readers, so it must never wait.
    conn.busy_timeout(Duration::ZERO)?;
    let size = || std::fs::metadata(wal).map_or(0, |meta| meta.len());
    let mut progress = checkpoint(conn, "PASSIVE")?;
    for _ in 0..MAX_TRUNCATE_ATTEMPTS {
        if size() <= MAX_KEPT_BYTES {
            break;
        }
        // Wait for a complete PASSIVE checkpoint, so that little is left to copy under the write lock.
        if progress.is_complete() && checkpoint(conn, "TRUNCATE")?.is_complete() {
            break;
        }
        std::thread::sleep(TRUNCATE_RETRY_INTERVAL);
        progress = checkpoint(conn, "PASSIVE")?;
    }
    Ok(WalCheckpoint {
        wal_frames: progress.frames.max(0).cast_unsigned(),
        checkpointed_frames: progress.copied.max(0).cast_unsigned(),
        wal_bytes: size(),
    })
}

/// The result of `PRAGMA wal_checkpoint`.
struct Progress {
    is_busy: bool,
    frames: i64,
    copied: i64,
}

impl Progress {
    fn is_complete(&self) -> bool {
        !self.is_busy && self.copied >= self.frames
    }
}

fn checkpoint(conn: &Connection, mode: &str) -> Result<Progress, Error> {
    Ok(conn.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| {
        Ok(Progress { is_busy: row.get(0)?, frames: row.get(1)?, copied: row.get(2)? })
    })?)
}
