//! Wraps the system calls for which neither the standard library nor `rustix` has a usable form.

#![allow(unsafe_code)]

use std::ffi::{CString, c_char, c_int, c_short};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::process::Pid;

#[cfg(target_os = "linux")]
const SPAWN_FLAGS: c_short = libc::POSIX_SPAWN_SETSIGDEF as c_short | libc::POSIX_SPAWN_SETSID;

/// Other systems have no `/proc` from which to list a session, so a process group is all that can be stopped.
#[cfg(not(target_os = "linux"))]
const SPAWN_FLAGS: c_short = libc::POSIX_SPAWN_SETSIGDEF as c_short | libc::POSIX_SPAWN_SETPGROUP as c_short;

/// Starts a program as the leader of a new session, with `streams` as its standard input, output and error.
///
/// `std::process::Command` can start a session only with `pre_exec`. It then copies this process for each job, and
/// lets `/bin/sh` run any file that the system rejects, such as a truncated binary.
pub(super) fn spawn_session(
    words: &[CString],
    environment: &[CString],
    streams: [OwnedFd; 3],
) -> io::Result<Pid> {
    let program = words.first().ok_or(io::ErrorKind::NotFound)?;
    let (arguments, environment) = (pointers(words), pointers(environment));
    let (mut actions, mut attributes, mut signals) =
        (MaybeUninit::uninit(), MaybeUninit::uninit(), MaybeUninit::uninit());
    let (actions, attributes, signals) =
        (actions.as_mut_ptr(), attributes.as_mut_ptr(), signals.as_mut_ptr());
    let mut id = 0;
    // SAFETY: Each object is initialized before it is used, does not move, and is destroyed once. The arrays end
    // with a null pointer, and their strings and the descriptors outlive the calls.
    unsafe {
        check(libc::posix_spawn_file_actions_init(actions))?;
        let result = check(libc::posix_spawnattr_init(attributes)).and_then(|()| {
            let mut spawn = || {
                for (stream, number) in streams.iter().zip(0..) {
                    check(libc::posix_spawn_file_actions_adddup2(actions, stream.as_raw_fd(), number))?;
                }
                // Rust programs ignore SIGPIPE, and a command would inherit that.
                libc::sigemptyset(signals);
                libc::sigaddset(signals, libc::SIGPIPE);
                check(libc::posix_spawnattr_setsigdefault(attributes, signals))?;
                check(libc::posix_spawnattr_setflags(attributes, SPAWN_FLAGS))?;
                let (arguments, environment) = (arguments.as_ptr(), environment.as_ptr());
                check(libc::posix_spawnp(
                    &raw mut id,
                    program.as_ptr(),
                    actions,
                    attributes,
                    arguments,
                    environment,
                ))
            };
            let result = spawn();
            libc::posix_spawnattr_destroy(attributes);
            result
        });
        libc::posix_spawn_file_actions_destroy(actions);
        result?;
    }
    Ok(Pid::from_raw(id).expect("a new child has an id"))
}

fn pointers(strings: &[CString]) -> Vec<*mut c_char> {
    strings.iter().map(|string| string.as_ptr().cast_mut()).chain([std::ptr::null_mut()]).collect()
}

fn check(code: c_int) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) }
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
