//! The `file` sink, which appends one line of JSON per event to a file. Several relays can share the file.
//!
//! Each batch is written at once under an exclusive lock, and synced to disk before it is acknowledged. The
//! file is never truncated. If a crash or a full disk leaves an incomplete line, the next writer ends that
//! line with a newline, and the event is written again.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{Access, FlockOperation, access, flock};
use rustix::io::Errno;
use serde::Deserialize;
use tokio::time::Instant;

use crate::interface::{ErrorKind, InternalSink, Message, Progress, Report, SendError, SendResult, Sink};
use crate::shared::check_summary::with_warnings;
use crate::shared::json_lines::{Lines, write_blocking};

/// How often to retry the lock. A blocking `flock` could not be interrupted at the deadline.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The configuration of the file sink.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The file to append to. The sink creates the file if necessary, but the directory must exist.
    pub path: PathBuf,
}

impl Config {
    /// Creates the sink. The file is opened on first use.
    ///
    /// # Errors
    /// Returns an error if `path` is empty.
    pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        if self.path.as_os_str().is_empty() {
            return Err(format!("sinks.{name}: `path` is empty; set it to the file to append to"));
        }
        Ok(Arc::new(AppendFile::new(self.path.clone())))
    }
}

/// Appends JSON lines to a file.
#[derive(Debug)]
pub struct AppendFile {
    path: Arc<PathBuf>,
    /// The open file; `None` before the first batch and after an error.
    file: Arc<Mutex<Option<File>>>,
}

// The sink stays usable after a panic. At worst, the last line is incomplete, and the next batch detects
// that.
impl UnwindSafe for AppendFile {}
impl RefUnwindSafe for AppendFile {}

impl AppendFile {
    /// Creates a sink that appends to the file at `path`.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { path: Arc::new(path), file: Arc::new(Mutex::new(None)) }
    }

    /// Runs `probe` on the file's path, and describes the result.
    async fn check_path(&self, probe: fn(&Path) -> io::Result<()>) -> Result<String, String> {
        let path = Arc::clone(&self.path);
        let check = move || match probe(&path) {
            Ok(()) => Ok(with_warnings(format!("appends to {}", path.display()), memory_warning(&path))),
            Err(error) => Err(describe(&path, &error)),
        };
        tokio::task::spawn_blocking(check).await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

#[async_trait]
impl InternalSink for AppendFile {
    fn kind(&self) -> &'static str {
        "file"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let (path, file) = (Arc::clone(&self.path), Arc::clone(&self.file));
        write_blocking(batch, progress.deadline(), move |lines, progress| {
            append_batch(&path, &file, lines, progress)
        })
        .await
    }

    async fn check(&self, _deadline: Instant) -> Result<String, String> {
        self.check_path(check_writable).await
    }

    // This creates the file, so that a reader can open it before the first event.
    async fn check_health(&self, _deadline: Instant) -> Result<String, SendError> {
        self.check_path(|path| open(path).map(drop)).await.map_err(SendError::outage)
    }

    async fn close(&self) {
        self.file.lock().take();
    }
}

fn append_batch(
    path: &Path,
    shared: &Mutex<Option<File>>,
    lines: &Lines,
    progress: &Progress,
) -> Vec<SendResult> {
    let count = lines.starts.len();
    let Some(mut guard) = lock_before_deadline(shared, progress).filter(|_| !progress.is_over()) else {
        return vec![SendResult::Unsent; count];
    };
    match append(path, &mut guard, lines, progress) {
        Ok(Some(offset)) => receipts(path, offset, lines),
        Ok(None) => vec![SendResult::Unsent; count],
        Err(error) => {
            // Reopen the file next time. After a failed sync, the same descriptor may wrongly report success.
            guard.take();
            vec![SendResult::refused(ErrorKind::Sink, describe(path, &error)); count]
        }
    }
}

fn lock_before_deadline<'m, T>(shared: &'m Mutex<T>, progress: &Progress) -> Option<MutexGuard<'m, T>> {
    loop {
        let guard = shared.try_lock_for(LOCK_POLL_INTERVAL);
        if guard.is_some() || progress.is_over() {
            return guard;
        }
    }
}

/// Writes and syncs the batch. Returns the file offset where the batch starts. Returns `None` without writing
/// if the deadline has passed or the batch was cancelled.
fn append(
    path: &Path,
    slot: &mut Option<File>,
    lines: &Lines,
    progress: &Progress,
) -> io::Result<Option<u64>> {
    loop {
        let file = match slot.take() {
            Some(file) => slot.insert(file),
            None => slot.insert(open(path)?),
        };
        lock_file(file, progress)?;
        // Check for rotation while holding the lock, so that nothing is appended to a rotated file.
        if !is_still_at(file, path)? {
            slot.take();
            continue;
        }
        let written = if progress.is_over() { Ok(None) } else { write_lines(file, lines).map(Some) };
        let unlocked = flock(&*file, FlockOperation::Unlock);
        let offset = written?;
        unlocked?;
        return Ok(offset);
    }
}

fn write_lines(file: &mut File, lines: &Lines) -> io::Result<u64> {
    let end = file.metadata()?.len();
    let torn = end > 0 && {
        let mut last = [0];
        file.read_exact_at(&mut last, end - 1)?;
        last[0] != b'\n'
    };
    if torn {
        file.write_all(b"\n")?;
    }
    file.write_all(&lines.bytes)?;
    file.sync_data()?;
    Ok(end + u64::from(torn))
}

fn lock_file(file: &File, progress: &Progress) -> io::Result<()> {
    loop {
        match flock(file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(()),
            Err(Errno::WOULDBLOCK | Errno::INTR) if progress.is_over() => {
                return Err(io::Error::new(
                    io::ErrorKind::WouldBlock,
                    "the file is locked by another process, such as a suspended or hung relay; find it with `lslocks`",
                ));
            }
            Err(Errno::WOULDBLOCK | Errno::INTR) => std::thread::sleep(LOCK_POLL_INTERVAL),
            Err(error) => return Err(error.into()),
        }
    }
}

fn is_still_at(file: &File, path: &Path) -> io::Result<bool> {
    let open = file.metadata()?;
    match std::fs::metadata(path) {
        Ok(named) => Ok(named.dev() == open.dev() && named.ino() == open.ino()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Checks that [`open`] would succeed, without creating the file. `outbox check` often runs as another user than
/// the relay, which could not write to that user's file.
fn check_writable(path: &Path) -> io::Result<()> {
    match open_existing(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.to_string_lossy().ends_with('/') => {
            match std::fs::read_link(path) {
                Ok(target) => check_writable(&directory_of(path).join(target)),
                Err(_) => {
                    Ok(access(directory_of(path), Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK)?)
                }
            }
        }
        opened => opened.map(drop),
    }
}

/// Returns a warning if the file is on a tmpfs, where a sync does nothing.
fn memory_warning(path: &Path) -> Option<&'static str> {
    #[cfg(target_os = "linux")]
    {
        const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
        let found = rustix::fs::statfs(path).or_else(|_| rustix::fs::statfs(directory_of(path))).ok()?;
        (found.f_type == TMPFS_MAGIC)
            .then_some("the file is in memory (tmpfs), so a reboot loses its events (set `path` to a disk)")
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = path;
        None
    }
}

fn open(path: &Path) -> io::Result<File> {
    match open_existing(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => create(path),
        opened => opened,
    }
}

fn open_existing(path: &Path) -> io::Result<File> {
    // Read access is needed to check whether the file ends with a newline.
    let file = OpenOptions::new().read(true).append(true).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "not a regular file; use `type = \"stdout\"` for a pipe",
        ));
    }
    Ok(file)
}

/// Other users must not read payloads. The group may, so that a reader keeps its access after a rotation.
const FILE_MODE: u32 = 0o640;

/// Creates the file and syncs its directory, so that the new file survives a crash.
fn create(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).append(true).create(true).mode(FILE_MODE).open(path)?;
    File::open(directory_of(path))?.sync_all()?;
    Ok(file)
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

fn receipts(path: &Path, offset: u64, lines: &Lines) -> Vec<SendResult> {
    let receipt = |start: &usize| format!("{}@{}", path.display(), offset + *start as u64);
    lines.starts.iter().map(|start| SendResult::Accepted { receipt: Some(receipt(start)) }).collect()
}

fn describe(path: &Path, error: &io::Error) -> String {
    format!("cannot append to {}: {error}", path.display())
}
