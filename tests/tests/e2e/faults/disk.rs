//! A small file system in memory, and how it is filled.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::Result;
use tempfile::TempDir;

/// Unmounts and removes the directory $1 when the pipe closes, which it does however this process ends.
const CLEANUP_SCRIPT: &str = r#"
cat >/dev/null
umount -l "$1"
rm -rf "$1"
"#;

/// A tmpfs for a SQLite file.
pub(crate) struct SmallDisk {
    directory: PathBuf,
    cleanup: Child,
}

impl SmallDisk {
    /// One of so many MiB; `None` when the current user cannot mount.
    pub(crate) fn mount(size_mib: u32) -> Result<Option<Self>> {
        let directory = TempDir::new()?.keep();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={size_mib}m"), "outbox-tests"]).arg(&directory);
        if !mount.stderr(Stdio::null()).status().is_ok_and(|status| status.success()) {
            fs::remove_dir(&directory)?;
            return Ok(None);
        }
        let mut cleanup = Command::new("sh");
        cleanup.arg("-c").arg(CLEANUP_SCRIPT).arg("sh").arg(&directory).current_dir("/");
        let cleanup = cleanup.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Some(Self { directory, cleanup }))
    }

    /// A database file on it.
    pub(crate) fn url(&self) -> String {
        format!("sqlite://{}", self.directory.join("outbox.db").display())
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join("ballast")
    }

    /// Takes all the room that there is.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut file = File::options().create(true).append(true).open(self.ballast())?;
        for size in [64 * 1024, 1024, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        Ok(())
    }

    /// Gives it back.
    pub(crate) fn make_room(&self) -> Result<()> {
        Ok(fs::remove_file(self.ballast())?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.cleanup.stdin.take());
        // Nothing can be done about what it cannot unmount.
        let _ = self.cleanup.wait();
    }
}
