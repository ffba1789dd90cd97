//! The `outbox` program, which a `main` function can extend with sink types.

use std::fmt::{self, Display};
use std::process::ExitCode;

use outbox_runtime::status::SinkReport;
use outbox_sinks::custom::CustomSink;
use serde::de::DeserializeOwned;

use crate::config::sink_types::{self, CustomType};

/// The whole `outbox` program, with [sink types of your own](crate#adding-a-sink).
#[derive(Default)]
#[must_use = "call `run` to start the program"]
pub struct Program {
    sink_types: Vec<CustomType>,
}

impl Program {
    /// Creates the program with only the built-in sink types.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the sink type `name`. It replaces a built-in type of the same name.
    ///
    /// `create` receives the options of a `[sinks.NAME]` table, and its error is reported as a configuration error.
    /// It runs inside a Tokio runtime, at startup and again when a secret's file changes. It must not connect,
    /// because a relay has to start during an outage.
    ///
    /// # Panics
    /// Panics if `name` was already added or is reserved. Also panics if an option's name is `type` or
    /// `envelope`, or is not in `snake_case`.
    pub fn sink<O, S, E>(mut self, name: &'static str, create: fn(O) -> Result<S, E>) -> Self
    where
        O: DeserializeOwned + 'static,
        S: CustomSink,
        E: Display + 'static,
    {
        let added = self.sink_types.iter().map(|added| added.name);
        let mut taken = added.chain([SinkReport::FAN_OUT, SinkReport::ENDPOINTS]);
        assert!(
            !taken.any(|taken| taken.eq_ignore_ascii_case(name)),
            "the sink type {name:?} is already in use: choose another name"
        );
        self.sink_types.push(CustomType::new(name, create));
        self
    }

    /// Parses the command line, runs the command and returns its exit code.
    ///
    /// Call this once, from a `main` that is not `async`. It starts its own runtime and sets up logging.
    /// It also installs *ring* as the cryptography provider of rustls, unless `main` has already installed one.
    pub fn run(self) -> ExitCode {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        pin_mmap_threshold();
        sink_types::register(self.sink_types);
        crate::cli::main()
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").finish_non_exhaustive()
    }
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
    // SAFETY: `mallopt` takes only integers, and locks the allocator. On failure it changes nothing.
    unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES) };
}
