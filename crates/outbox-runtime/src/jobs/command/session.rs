//! Runs each command in its own session, so that stopping a job stops every process that the command has started.
//!
//! A process group is not enough, because `timeout` and shells with job control start groups of their own.

use std::collections::HashSet;
use std::ffi::CString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{
    Resource, Rlimit, Signal, WaitOptions, getpid, getrlimit, kill_process_group, waitpid,
};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::signal::unix::{self, SignalKind};
use tokio::task::block_in_place;
use tokio::time::sleep;
use tracing::warn;

use super::kill_on_close::KillOnClose;
use super::process_table::{adopt_orphans, has_no_orphans, live_groups};
use super::program::Program;
use super::system::{Spawned, exited_child, session_id, spawn_session};
use crate::process::open_files::raise_open_file_limit;

/// How often to check whether processes have ended. The system has no notification for a session.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// That interval grows to this length, because each check lists all processes.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(160);

/// How long killed processes may take to end. The runner waits one second for a dropped job.
const KILL_TIMEOUT: Duration = Duration::from_millis(800);

/// For how many checks an exited child is left to other code that may have started it. Counting checks instead of
/// time keeps a suspended worker from taking the child's exit status when it resumes.
const MAX_OWNER_CHECKS: u32 = 250;

/// The worker's ends of a command's standard streams.
pub(super) struct Pipes {
    pub(super) stdin: Sender,
    pub(super) stdout: Receiver,
    pub(super) stderr: Receiver,
}

/// The sessions that may still have processes.
pub(super) struct Sessions {
    ids: Mutex<HashSet<Spawned>>,
    /// The limit with which the worker was started. A higher one breaks commands that use `select`.
    command_file_limit: Rlimit,
    adopts_orphans: bool,
}

impl Sessions {
    /// Raises the worker's limit on open files, because each running command needs up to five.
    pub(super) fn new() -> Self {
        let command_file_limit = getrlimit(Resource::Nofile);
        raise_open_file_limit();
        Self { ids: Mutex::default(), command_file_limit, adopts_orphans: adopt_orphans() }
    }

    /// Starts a command in a new session.
    pub(super) fn spawn(
        &self,
        program: &Program,
        environment: &[CString],
    ) -> io::Result<(Session<'_>, Pipes)> {
        let (path, child_signals) = (program.path()?, unix::signal(SignalKind::child())?);
        // The lock hides the child from the reaper. On macOS, it also keeps other commands from inheriting the pipes.
        let mut ids = self.ids.lock();
        let ((input, stdin), (stdout, output), (stderr, errors)) = (io::pipe()?, io::pipe()?, io::pipe()?);
        let pipes = Pipes {
            stdin: Sender::from_owned_fd(stdin.into())?,
            stdout: Receiver::from_owned_fd(stdout.into())?,
            stderr: Receiver::from_owned_fd(stderr.into())?,
        };
        let streams = [input.into(), output.into(), errors.into()];
        let kill_on_close = KillOnClose::new()?;
        let id = spawn_session(
            &path,
            program.words(),
            environment,
            streams,
            &kill_on_close,
            self.command_file_limit,
        )?;
        ids.insert(id);
        Ok((
            Session { id, sessions: self, child_signals, is_empty: false, _kill_on_close: kill_on_close },
            pipes,
        ))
    }

    /// Kills every session. The process must exit next, because this blocks all jobs forever.
    pub(super) fn kill_before_exit(&self) {
        let ids = self.ids.lock();
        for id in ids.iter() {
            signal_session(*id, &[Signal::KILL]);
        }
        // While the lock is held, no job can start, or report its command's death as a failed attempt.
        std::mem::forget(ids);
    }

    /// Reaps the children that nothing else waits for: killed commands, and the orphans that the worker inherits.
    pub(super) async fn reap_orphans(&self, mut child_signals: unix::Signal) {
        let own_session = session_id(getpid());
        let (mut previous, mut checks) = (None, 0);
        loop {
            let is_reaped = {
                let ids = self.ids.lock();
                exited_child().map(|child| {
                    checks = if previous.replace(child) == Some(child) { checks + 1 } else { 0 };
                    // Other children of the worker, such as `store.password_command`, stay in the worker's session.
                    let may_have_owner = session_id(child).is_none_or(|session| Some(session) == own_session);
                    let is_orphan = ids.iter().all(|id| id.command != child)
                        && (!may_have_owner || checks >= MAX_OWNER_CHECKS);
                    is_orphan && waitpid(Some(child), WaitOptions::NOHANG).is_ok()
                })
            };
            match is_reaped {
                Some(true) => tokio::task::yield_now().await,
                // The system keeps returning this child until its owner has reaped it.
                Some(false) => sleep(POLL_INTERVAL).await,
                None if child_signals.recv().await.is_none() => return,
                None => {}
            }
        }
    }
}

/// Sends signals to each group of a session. Unlike a signal to a process, this also reaches a child that is being
/// started. Returns whether the session had processes.
fn signal_session(id: Spawned, signals: &[Signal]) -> bool {
    let groups = live_groups(id);
    // The command comes first, so that a script does not continue with its next line when its child has ended.
    let command_first =
        groups.get(&id.command).into_iter().chain(groups.iter().filter(|group| **group != id.command));
    for group in command_first {
        for signal in signals {
            let _ = kill_process_group(*group, *signal);
        }
    }
    !groups.is_empty()
}

/// The processes of one job. Dropping this value kills them, and waits until they have ended.
pub(super) struct Session<'a> {
    id: Spawned,
    sessions: &'a Sessions,
    child_signals: unix::Signal,
    is_empty: bool,
    _kill_on_close: KillOnClose,
}

impl Session<'_> {
    pub(super) fn terminate(&self) {
        // A suspended process handles SIGTERM only after it has been continued.
        signal_session(self.id, &[Signal::TERM, Signal::CONT]);
    }

    /// Waits for the command itself. Dropping the future loses nothing.
    pub(super) async fn wait_for_command(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some((_, status)) = waitpid(Some(self.id.command), WaitOptions::NOHANG)? {
                return Ok(ExitStatus::from_raw(status.as_raw()));
            }
            self.child_signals.recv().await.ok_or_else(|| io::Error::other("the worker is exiting"))?;
        }
    }

    /// Waits for the remaining processes. Wait for the command first, or its exit status is lost.
    pub(super) async fn wait_until_empty(mut self) {
        let mut interval = POLL_INTERVAL;
        // Any process that an exited command has left is an orphan or descends from one, so most jobs need no list of all processes.
        while !(self.sessions.adopts_orphans && has_no_orphans() || live_groups(self.id).is_empty()) {
            sleep(interval).await;
            interval = MAX_POLL_INTERVAL.min(interval * 2);
        }
        // The system may now reuse the id, so it must get no more signals.
        self.is_empty = true;
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        // This also leaves a killed command to the reaper.
        self.sessions.ids.lock().remove(&self.id);
        if self.is_empty {
            return;
        }
        // A killed process keeps its locks and ports until it has ended, so the key's next job must wait for that.
        block_in_place(|| {
            let deadline = Instant::now() + KILL_TIMEOUT;
            while signal_session(self.id, &[Signal::KILL]) {
                if Instant::now() >= deadline {
                    let session = self.id.session.as_raw_pid();
                    warn!(
                        session,
                        "a command's processes are still running after SIGKILL; releasing its job"
                    );
                    return;
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        });
    }
}
