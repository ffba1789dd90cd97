//! Support code for all groups of tests: temporary servers, relay processes, fixtures and store contract harnesses.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is not released"
)]

pub mod brokers;
pub mod browser;
pub mod certificates;
pub mod checker;
pub mod cli;
pub mod clock;
pub mod console;
pub mod consume;
pub mod contract;
pub mod diagnosis;
pub mod endpoints;
pub mod fixture;
pub mod grants;
pub mod harness;
pub mod http;
pub mod invariants;
pub mod job_queue;
pub mod kerberos;
#[cfg(feature = "mysql")]
pub mod mysql;
pub mod pgbouncer;
pub mod postgres;
pub mod process;
pub mod protocol;
pub mod proxy;
pub mod released;
pub mod run_log;
pub mod schedules;
pub mod scripted_job;
pub mod sql_files;
pub mod sqlite_shell;
pub mod stall;
mod test_databases;
pub mod writers;

use std::time::Duration;

/// How long a test waits for something before it fails. This only detects a hang, so no test depends on its speed.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the seed for a test's random choices. It is 1 unless `OUTBOX_TEST_SEED` is set, as `scripts/test --random` does.
///
/// # Panics
/// Panics if the variable is not a number.
#[must_use]
pub fn seed() -> u64 {
    std::env::var("OUTBOX_TEST_SEED")
        .map_or(1, |seed| seed.parse().expect("OUTBOX_TEST_SEED is not a number"))
}

/// Records that the current test was skipped, so that it is not counted as passed.
///
/// Writes the reason to stderr and to the file named by `OUTBOX_TEST_SKIPS`, which `scripts/test` reads. The
/// test should return after calling this.
///
/// # Panics
/// Panics if the file cannot be written or the current thread has no name.
#[allow(clippy::print_stderr, reason = "skipped tests must be visible in the output")]
pub fn skip(reason: &str) {
    use std::io::Write;
    let thread = std::thread::current();
    let test = thread.name().expect("test threads are named after their test");
    eprintln!("SKIPPED: {test}: {reason}");
    if let Some(path) = std::env::var_os("OUTBOX_TEST_SKIPS") {
        let mut file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .expect("cannot open OUTBOX_TEST_SKIPS");
        file.write_all(format!("{test}: {reason}\n").as_bytes()).expect("cannot write to OUTBOX_TEST_SKIPS");
    }
}

/// Returns whether this is a run of `scripts/test --long`, in which tests use more events and more time.
#[must_use]
pub fn is_long_run() -> bool {
    std::env::var_os("OUTBOX_TEST_LONG").is_some()
}
