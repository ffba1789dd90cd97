//! Reports writes to the WAL, using inotify on Linux.
//!
//! Notifications are only a hint, so callers must also poll. Frames are written before their commit is
//! visible, some file systems send no notifications, and a replaced file is no longer watched.

use std::path::Path;

/// Watches a database's WAL file for writes.
pub(crate) struct WalWatcher {
    #[cfg(target_os = "linux")]
    events: Option<inotify::EventStream<[u8; 1024]>>,
}

#[cfg(target_os = "linux")]
impl WalWatcher {
    /// Starts watching the WAL file, if it exists. Must be called within a tokio runtime.
    pub(crate) fn new(wal: &Path) -> Self {
        let watched = || {
            let inotify = inotify::Inotify::init()?;
            inotify.watches().add(wal, inotify::WatchMask::MODIFY)?;
            inotify.into_event_stream([0; 1024])
        };
        Self { events: watched().ok() }
    }

    /// Returns whether the watcher can report writes.
    pub(crate) fn is_active(&self) -> bool {
        self.events.is_some()
    }

    /// Waits for the next write to the WAL. Never completes if the watcher is inactive.
    pub(crate) async fn written(&mut self) {
        use futures_util::StreamExt;
        let notified = match &mut self.events {
            Some(events) => matches!(events.next().await, Some(Ok(_))),
            None => std::future::pending().await,
        };
        if !notified {
            self.events = None;
        }
    }
}

#[cfg(not(target_os = "linux"))]
impl WalWatcher {
    pub(crate) fn new(_wal: &Path) -> Self {
        Self {}
    }

    pub(crate) fn is_active(&self) -> bool {
        false
    }

    pub(crate) async fn written(&mut self) {
        std::future::pending().await
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::time::Duration;

    use super::*;

    fn write(path: &Path) {
        let mut file = std::fs::File::options().append(true).open(path).expect("open");
        std::io::Write::write_all(&mut file, b"1").expect("write");
    }

    #[tokio::test]
    async fn reports_wal_writes_and_is_inactive_without_a_wal() {
        let directory = tempfile::tempdir().expect("create a temporary directory");
        let wal = directory.path().join("app.db-wal");
        assert!(!WalWatcher::new(&wal).is_active());
        std::fs::write(&wal, "1").expect("write");
        let mut watch = WalWatcher::new(&wal);
        assert!(watch.is_active());
        for _ in 0..2 {
            write(&wal);
            tokio::time::timeout(Duration::from_secs(10), watch.written())
                .await
                .expect("the write is reported");
        }
        let idle_wait = tokio::time::timeout(Duration::from_millis(50), watch.written()).await;
        assert!(idle_wait.is_err(), "nothing was written");
    }
}
