//! Runs each command in its own process group, so that stopping a job also stops the command's children.

use std::collections::HashSet;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpgid};
use tokio::process::{Child, Command};

/// How often to check whether a group is empty. The system has no notification for that.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The ids of the groups that may still have processes.
#[derive(Default)]
pub(super) struct ProcessGroups(Mutex<HashSet<Pid>>);

impl ProcessGroups {
    /// Starts a command as the leader of a new group.
    pub(super) fn spawn(&self, command: &mut Command) -> io::Result<(Child, ProcessGroup<'_>)> {
        let mut ids = self.0.lock();
        let leader = command.process_group(0).spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("a new child has an id");
        ids.insert(id);
        Ok((leader, ProcessGroup { id, groups: self }))
    }

    /// Kills every group. The process must exit next, because this blocks all jobs forever.
    pub(super) fn kill_before_exit(&self) {
        let ids = self.0.lock();
        for id in ids.iter() {
            let _ = kill_process_group(*id, Signal::KILL);
        }
        // While the lock is held, no job can start, or report its command's death as a failed attempt.
        std::mem::forget(ids);
    }
}

/// The processes of one job. Dropping this value kills them.
pub(super) struct ProcessGroup<'a> {
    id: Pid,
    groups: &'a ProcessGroups,
}

impl ProcessGroup<'_> {
    pub(super) fn terminate(&self) {
        let _ = kill_process_group(self.id, Signal::TERM);
    }

    /// Waits for the remaining processes. Wait for the leader first, or its exit status is lost.
    pub(super) async fn wait_until_empty(self) {
        while self.has_processes() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // The system may now reuse the id, so it must get no more signals.
        self.groups.0.lock().remove(&self.id);
    }

    fn has_processes(&self) -> bool {
        // As process 1 of a container, the worker inherits orphans. They stay in the group until it reaps them.
        while let Ok(Some(_)) = waitpgid(self.id, WaitOptions::NOHANG) {}
        test_kill_process_group(self.id).is_ok()
    }
}

impl Drop for ProcessGroup<'_> {
    fn drop(&mut self) {
        if self.groups.0.lock().remove(&self.id) {
            let _ = kill_process_group(self.id, Signal::KILL);
        }
    }
}
