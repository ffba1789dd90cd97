//! Tells from a file's metadata that it has not changed. That costs far less than opening it, and cannot disturb the application.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::file::{FileId, wal_of};

const MAX_VALIDITY: Duration = Duration::from_secs(30);

/// The metadata of a database and its WAL at one time.
pub(super) struct Fingerprint {
    database: PathBuf,
    wal: PathBuf,
    metadata: Metadata,
    valid_until: Instant,
}

#[derive(PartialEq, Eq)]
struct Metadata {
    /// The time of the last change includes a restore that keeps the old modification time.
    database: (FileId, u64, SystemTime),
    /// `None` for an empty WAL too, because a mere reader creates one. It also changes a WAL's owner, so this has the modification time.
    wal: Option<(FileId, u64, SystemTime)>,
}

impl Metadata {
    fn read(database: &Path, wal: &Path) -> Option<Self> {
        let database = fs::metadata(database).ok()?;
        let changed =
            Duration::new(database.ctime().try_into().ok()?, database.ctime_nsec().try_into().ok()?);
        let wal = match fs::metadata(wal).ok().filter(|wal| wal.len() > 0) {
            Some(wal) => Some((FileId::of(&wal), wal.len(), wal.modified().ok()?)),
            None => None,
        };
        Some(Self {
            database: (FileId::of(&database), database.len(), SystemTime::UNIX_EPOCH + changed),
            wal,
        })
    }
}

impl Fingerprint {
    /// Call this before reading the database.
    ///
    /// Timestamps are coarse, and a commit becomes visible some time after its last write. A fingerprint is therefore valid only for
    /// as long as the files had been unchanged when it was taken.
    pub(super) fn take(database: &Path) -> Option<Self> {
        let wal = wal_of(database);
        let metadata = Metadata::read(database, &wal)?;
        let changed_at =
            metadata.wal.into_iter().chain([metadata.database]).map(|(_, _, time)| time).max()?;
        let valid_until = Instant::now() + changed_at.elapsed().ok()?.min(MAX_VALIDITY);
        Some(Self { database: database.to_owned(), wal, metadata, valid_until })
    }

    pub(super) fn is_current(&self) -> bool {
        Instant::now() < self.valid_until
            && Metadata::read(&self.database, &self.wal).as_ref() == Some(&self.metadata)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_fingerprint_ends_with_any_change_and_with_time() {
        type Change = fn(&Path) -> std::io::Result<()>;
        let changes: [Change; 4] = [
            |database| fs::write(database, "longer"),
            |database| fs::write(wal_of(database), "frame"),
            |database| fs::remove_file(database),
            |database| {
                fs::copy(database, wal_of(database)).and_then(|_| fs::rename(wal_of(database), database))
            },
        ];
        let directory = tempfile::tempdir().unwrap();
        for (number, change) in changes.iter().enumerate() {
            let database = directory.path().join(number.to_string());
            fs::write(&database, "data").unwrap();
            let fingerprint = Fingerprint::take(&database).unwrap();
            let fingerprint = Fingerprint { valid_until: Instant::now() + MAX_VALIDITY, ..fingerprint };
            fs::write(wal_of(&database), "").unwrap();
            assert!(fingerprint.is_current());
            change(&database).unwrap();
            assert!(!fingerprint.is_current(), "change {number}");
        }
        let fingerprint = Fingerprint::take(&directory.path().join("0")).unwrap();
        tokio::time::advance(MAX_VALIDITY).await;
        assert!(!fingerprint.is_current());
    }
}
