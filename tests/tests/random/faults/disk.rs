//! A small in-memory file system that tests can fill to simulate a full disk.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::Result;
use tempfile::TempDir;

/// Unmounts and removes the directory `$1` when stdin closes, which happens even if the test process is
/// killed.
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
    /// Mounts a tmpfs of `size_mib` MiB. Returns `None` if the current user is not allowed to mount.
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

    /// Returns the URL of a SQLite database on this disk.
    pub(crate) fn url(&self) -> String {
        format!("sqlite://{}", self.directory.join("outbox.db").display())
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join("ballast")
    }

    /// Uses up all free space.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut file = File::options().create(true).append(true).open(self.ballast())?;
        for size in [64 * 1024, 1024, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        Ok(())
    }

    /// Frees the space that `fill` used.
    pub(crate) fn make_room(&self) -> Result<()> {
        Ok(fs::remove_file(self.ballast())?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.cleanup.stdin.take());
        // Cleanup is best effort, so a failure to unmount is ignored.
        let _ = self.cleanup.wait();
    }
}
