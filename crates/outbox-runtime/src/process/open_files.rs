//! The process's limit on open files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::debug;

/// The limit that a process tries to get. The connection limits of listeners do not grow beyond it.
pub(crate) const OPEN_FILE_LIMIT: u64 = 10_240;

/// Raises the soft limit, because the common default of 1,024 has room for few connections or commands. Call this before
/// starting a listener, which derives its connection limit from it.
pub fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = OPEN_FILE_LIMIT.min(maximum.unwrap_or(u64::MAX));
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        debug!(%error, "cannot raise the limit on open files");
    }
}
