//! Support code for the integration tests: temporary servers, relay processes and store contract harnesses.
#![allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "this crate is not released")]

pub mod brokers;
pub mod browser;
pub mod certificates;
pub mod harness;
pub mod invariants;
pub mod kerberos;
pub mod pgbouncer;
pub mod postgres;
pub mod process;
pub mod protocol;
pub mod proxy;
pub mod run_log;
pub mod scripted_job;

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

/// Waits until fewer than two CPU-heavy tests are running. Hold the permit for the whole test.
///
/// Call this in soak tests, memory tests and tests that start their own Kafka or RabbitMQ. Running more than
/// two such tests at once would cause timeouts on a small machine.
pub async fn heavy_test_permit() -> tokio::sync::SemaphorePermit<'static> {
    static PERMITS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(2);
    PERMITS.acquire().await.expect("the semaphore is never closed")
}
