//! Makes Linux kill a command's process group when the worker dies, even from SIGKILL.
//!
//! The worker holds both ends of a pipe that carries no data. When one end closes, the kernel signals the *owner* of the
//! other, as `fcntl(2)` describes for `O_ASYNC`. Both ends are set up in this way, because either can close first.
//!
//! `PR_SET_PDEATHSIG` would miss the children of a script, and it also fires when the thread that started the command ends.

#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

/// The `libc` crate lacks this constant for glibc.
const F_SETSIG: libc::c_int = 10;

/// Dropping this value kills the group too. The kernel refers to the group itself, so a reused id gets no signal.
pub(super) struct KillOnClose([OwnedFd; 2]);

impl KillOnClose {
    pub(super) fn new() -> io::Result<Self> {
        io::pipe().map(|(reader, writer)| Self([reader.into(), writer.into()]))
    }

    pub(super) fn descriptors(&self) -> [RawFd; 2] {
        self.0.each_ref().map(AsRawFd::as_raw_fd)
    }
}

/// Selects the group that the calling process leads. Call this between `fork` and `exec`, which closes the caller's copies.
///
/// Where the system lacks a step, the command runs without this protection.
pub(super) fn select_own_group(descriptors: [RawFd; 2]) {
    if cfg!(not(target_os = "linux")) {
        return;
    }
    let group = -rustix::process::getpid().as_raw_pid();
    for descriptor in descriptors {
        for (command, value) in
            [(libc::F_SETOWN, group), (F_SETSIG, libc::SIGKILL), (libc::F_SETFL, libc::O_ASYNC)]
        {
            // SAFETY: These commands take only integers.
            if unsafe { libc::fcntl(descriptor, command, value) } == -1 {
                return;
            }
        }
    }
}
