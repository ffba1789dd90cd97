//! Decides when to replace the SDK's client, so that rotating credentials needs no restart.
//!
//! The SDK parses the profile files once per client, and keeps the result even if it is an error.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs};

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::interface::ErrorKind;
use crate::shared::secrets::reload::{FileVersion, versions};

/// Limits the rate of reloads, because a new client may call STS or run a `credential_process`.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Holds the current client, and discards it after a failure that a new client may not have.
pub(super) struct ClientCache<S> {
    profile_files: Vec<PathBuf>,
    current: Mutex<Arc<Slot<S>>>,
}

/// The place for one client. A request keeps its slot, so that a late failure does not discard a newer client.
pub(super) struct Slot<S> {
    pub(super) client: OnceCell<Arc<S>>,
    created: Instant,
    /// The versions of the profile files before the client read them.
    versions: Vec<Option<FileVersion>>,
    is_outdated: AtomicBool,
}

impl<S> Slot<S> {
    fn new(profile_files: &[PathBuf]) -> Arc<Self> {
        Arc::new(Self {
            client: OnceCell::new(),
            created: Instant::now(),
            versions: versions(profile_files),
            is_outdated: AtomicBool::new(false),
        })
    }
}

impl<S> ClientCache<S> {
    pub(super) fn new(profile_files: Vec<PathBuf>) -> Self {
        Self { current: Mutex::new(Slot::new(&profile_files)), profile_files }
    }

    /// Returns the slot for the next request. It is empty if the configuration must be loaded.
    pub(super) fn current(&self) -> Arc<Slot<S>> {
        let mut current = self.current.lock();
        if current.is_outdated.load(Ordering::Relaxed) && current.created.elapsed() >= MIN_RELOAD_INTERVAL {
            *current = Slot::new(&self.profile_files);
        }
        Arc::clone(&current)
    }

    /// Records that a request with the client in `slot` failed.
    pub(super) fn record_failure(&self, slot: &Slot<S>, kind: ErrorKind) {
        // While a profile file is missing or incomplete, the SDK falls back to its next source, such as the instance's
        // role. That client may then fail with any error, such as a denial or a timeout.
        let mut files = versions(&self.profile_files).into_iter().zip(&slot.versions);
        if kind == ErrorKind::Authentication || files.any(|(now, read)| now.is_some() && now != *read) {
            self.discard(slot);
        }
    }

    /// Makes a later request replace the client in `slot`.
    pub(super) fn discard(&self, slot: &Slot<S>) {
        // A pipe cannot be read a second time.
        let is_pipe = |file: &PathBuf| fs::metadata(file).is_ok_and(|found| found.file_type().is_fifo());
        if !self.profile_files.iter().any(is_pipe) {
            slot.is_outdated.store(true, Ordering::Relaxed);
        }
    }
}

/// Returns the paths of the files that the SDK reads profiles from. The SDK does not expose them.
pub(super) fn profile_files() -> Vec<PathBuf> {
    let locate = |(variable, default): (&str, &str)| {
        let path = PathBuf::from(env::var(variable).unwrap_or_else(|_| default.to_owned()));
        match (path.strip_prefix("~"), env::var("HOME")) {
            (Ok(rest), Ok(home)) => Path::new(&home).join(rest),
            _ => path,
        }
    };
    [("AWS_CONFIG_FILE", "~/.aws/config"), ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")]
        .map(locate)
        .into()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use tempfile::TempDir;
    use tokio::time::advance;

    use super::*;

    /// Fails a request, and returns whether the client has been replaced after `wait`.
    async fn is_replaced(cache: &ClientCache<()>, kind: ErrorKind, wait: Duration) -> bool {
        let slot = cache.current();
        cache.record_failure(&slot, kind);
        advance(wait).await;
        !Arc::ptr_eq(&slot, &cache.current())
    }

    #[tokio::test(start_paused = true)]
    async fn authentication_errors_replace_the_client_at_a_limited_rate() {
        let cache = ClientCache::new(Vec::new());
        let first = cache.current();
        for _ in 0..3 {
            assert!(!is_replaced(&cache, ErrorKind::Authentication, MIN_RELOAD_INTERVAL / 2).await);
            assert!(is_replaced(&cache, ErrorKind::Authentication, MIN_RELOAD_INTERVAL / 2).await);
        }
        cache.record_failure(&first, ErrorKind::Authentication);
        assert!(!is_replaced(&cache, ErrorKind::Server, MIN_RELOAD_INTERVAL).await, "a late failure counted");
    }

    #[tokio::test(start_paused = true)]
    async fn other_errors_replace_the_client_only_if_a_profile_file_has_changed() {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("credentials");
        let cache = ClientCache::new(vec![file.clone()]);
        assert!(!is_replaced(&cache, ErrorKind::Place, MIN_RELOAD_INTERVAL).await);
        let working = cache.current();
        fs::write(&file, "[default]").unwrap();
        assert!(Arc::ptr_eq(&working, &cache.current()), "a client is kept until it fails");
        assert!(is_replaced(&cache, ErrorKind::Place, Duration::ZERO).await);
        assert!(!is_replaced(&cache, ErrorKind::Place, MIN_RELOAD_INTERVAL).await);
        fs::remove_file(&file).unwrap();
        assert!(!is_replaced(&cache, ErrorKind::Place, MIN_RELOAD_INTERVAL).await, "nothing new can be read");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_has_read_a_pipe_is_kept() {
        let directory = TempDir::new().unwrap();
        let pipe = directory.path().join("credentials");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let cache = ClientCache::new(vec![pipe]);
        assert!(!is_replaced(&cache, ErrorKind::Authentication, MIN_RELOAD_INTERVAL).await);
    }
}
