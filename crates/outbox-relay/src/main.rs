//! The entry point of the `outbox` binary. The commands are implemented in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    pin_mmap_threshold();
    outbox_relay::cli::main()
}

/// Allocations of at least this size use `mmap`, so freeing them returns the memory to the operating system.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const MMAP_THRESHOLD_BYTES: libc::c_int = 1024 * 1024;

/// Stops glibc from raising its `mmap` threshold whenever a large block is freed.
///
/// If the threshold rises, a few multi-megabyte events leave the relay holding twice the memory that it
/// needs. A custom Rust allocator would not help, because the Kafka client is written in C.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
fn pin_mmap_threshold() {
    // SAFETY: `mallopt` takes only integers, and no other thread is running yet. On failure it changes
    // nothing.
    unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES) };
}
