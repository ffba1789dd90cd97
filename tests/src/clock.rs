//! A wall clock that a test can change while processes use it, through libfaketime.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;
use time::OffsetDateTime;

use crate::fixture::Engine;
use crate::process::fake_clock;

/// The size of a step among other faults. A step forward makes most leases expire.
pub const CLOCK_STEP: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Back,
}

pub struct Clock {
    directory: TempDir,
    offset_secs: AtomicI64,
}

impl Clock {
    pub fn new() -> Result<Self> {
        // PostgreSQL may run as another user.
        let directory = tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir()?;
        let clock = Self { directory, offset_secs: AtomicI64::new(0) };
        clock.step(Direction::Forward, Duration::ZERO)?;
        Ok(clock)
    }

    /// Returns the variables for the processes that provide the database's time: the PostgreSQL server, or all
    /// processes that open a SQLite file.
    pub fn environment(&self, engine: Engine) -> Result<Vec<(&'static str, String)>> {
        let mut library = fake_clock().context("libfaketime is not installed")?;
        if engine == Engine::Postgres {
            // PostgreSQL reads the clock in signal handlers, which could deadlock on the thread-safe build's mutex.
            library.set_file_name("libfaketime.so.1");
        }
        Ok(vec![
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.directory.path().join("offset").display().to_string()),
            // With a cache, the processes would see a step at different times.
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ])
    }

    pub fn step(&self, direction: Direction, size: Duration) -> Result<()> {
        let secs = i64::try_from(size.as_secs())? * if direction == Direction::Back { -1 } else { 1 };
        self.write(self.offset_secs.fetch_add(secs, Ordering::Relaxed) + secs)
    }

    /// Sets the clock to within a second of `time`. It keeps running.
    pub fn set(&self, time: OffsetDateTime) -> Result<()> {
        let offset = (time - OffsetDateTime::now_utc()).whole_seconds();
        self.offset_secs.store(offset, Ordering::Relaxed);
        self.write(offset)
    }

    fn write(&self, offset: i64) -> Result<()> {
        let draft = self.directory.path().join("draft");
        fs::write(&draft, format!("{offset:+}\n"))?;
        Ok(fs::rename(draft, self.directory.path().join("offset"))?)
    }
}
