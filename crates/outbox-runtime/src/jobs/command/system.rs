//! Wraps the system calls for which neither the standard library nor `rustix` has a usable form.

#![allow(unsafe_code)]

use std::ffi::{CStr, CString};
use std::io::{self, Read};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, setrlimit};

use super::kill_on_close::{self, KillOnClose};

/// The ids of a command that has been started.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Spawned {
    /// The command, which is a child of this process and leads its own process group.
    pub(super) command: Pid,
    pub(super) session: Pid,
}

/// Starts the file at `path` in a new session, with `streams` as its standard input, output and error.
///
/// A session's leader cannot call `setpgid`, as some programs do at startup. A short-lived child therefore creates the
/// session, and starts the command as its own sibling.
pub(super) fn spawn_session(
    path: &CStr,
    words: &[CString],
    environment: &[CString],
    [input, output, errors]: [OwnedFd; 3],
    kill_on_close: &KillOnClose,
    open_file_limit: Rlimit,
) -> io::Result<Spawned> {
    let (mut receiver, sender) = io::pipe()?;
    let (path, arguments, environment) = (path.to_owned(), addresses(words), addresses(environment));
    let descriptors = kill_on_close.descriptors();
    let start = move || {
        enter_session(sender.as_raw_fd())?;
        kill_on_close::select_own_group(descriptors);
        let _ = setrlimit(Resource::Nofile, open_file_limit);
        // SAFETY: Both arrays end with a null pointer, and their strings outlive the call to `spawn` below.
        unsafe { libc::execve(path.as_ptr(), arguments.as_ptr().cast(), environment.as_ptr().cast()) };
        Err(io::Error::last_os_error())
    };
    // `Command` would let `/bin/sh` run any file that the system rejects, such as a truncated binary, so `start` never
    // returns to it without an error.
    let mut command = Command::new("unused");
    // SAFETY: The closure only makes system calls.
    let mut child = unsafe { command.stdin(input).stdout(output).stderr(errors).pre_exec(start) }.spawn()?;
    // This closes the pipe's other end.
    drop(command);
    let session = Pid::from_child(&child);
    if cfg!(not(target_os = "linux")) {
        return Ok(Spawned { command: session, session });
    }
    let mut id = [0; size_of::<i32>()];
    let received = receiver.read_exact(&mut id);
    let command = received.ok().and_then(|()| Pid::from_raw(i32::from_ne_bytes(id)));
    if command != Some(session) {
        child.wait()?;
    }
    Ok(Spawned { command: command.ok_or(rustix::io::Errno::INTR)?, session })
}

/// Creates a session, and returns in a new process of that session. The calling process writes that one's id to
/// `report`, and exits.
///
/// QEMU, which runs containers of another architecture, rejects `CLONE_PARENT`. The calling process then reports its
/// own id and returns, so the command leads the session.
#[cfg(target_os = "linux")]
fn enter_session(report: RawFd) -> io::Result<()> {
    let leader = rustix::process::setsid()?;
    let (flags, unused) = (libc::c_long::from(libc::CLONE_PARENT | libc::SIGCHLD), 0_usize);
    // SAFETY: Without a stack or shared memory, this is a fork. Both processes then only make system calls.
    unsafe {
        let report_id = |id: i32| libc::write(report, id.to_ne_bytes().as_ptr().cast(), size_of::<i32>());
        match libc::syscall(libc::SYS_clone, flags, unused, unused, unused, unused) {
            -1 if io::Error::last_os_error().raw_os_error() == Some(libc::EINVAL) => {
                report_id(leader.as_raw_pid());
                Ok(())
            }
            -1 => Err(io::Error::last_os_error()),
            0 => Ok(rustix::process::setpgid(None, None)?),
            id => {
                report_id(id as i32);
                libc::_exit(0)
            }
        }
    }
}

/// Other systems have no `/proc` from which to list a session, so a process group is all that can be stopped.
#[cfg(not(target_os = "linux"))]
fn enter_session(_: RawFd) -> io::Result<()> {
    Ok(rustix::process::setpgid(None, None)?)
}

/// Returns a null-terminated array of pointers, as numbers, because a closure for another process must be `Send`.
fn addresses(strings: &[CString]) -> Vec<usize> {
    strings.iter().map(|string| string.as_ptr().expose_provenance()).chain([0]).collect()
}

/// Returns the id of a process's session, or `None` if the process does not exist.
///
/// The id is 0 for a kernel thread, and for a session from outside a container. `rustix` cannot represent that.
pub(super) fn session_id(process: Pid) -> Option<i32> {
    // SAFETY: The call takes only an integer.
    Some(unsafe { libc::getsid(process.as_raw_pid()) }).filter(|id| *id >= 0)
}

/// Returns a child that has exited, without reaping it.
pub(super) fn exited_child() -> Option<Pid> {
    let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
    // SAFETY: Zeros are a valid `siginfo_t`. Its process id stays 0 unless the call finds a child.
    Pid::from_raw(unsafe {
        libc::waitid(libc::P_ALL, 0, info.as_mut_ptr(), libc::WEXITED | libc::WNOHANG | libc::WNOWAIT);
        info.assume_init_ref().si_pid()
    })
}
