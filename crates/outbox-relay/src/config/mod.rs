//! Loads and validates the relay's configuration.
//!
//! The file overrides the defaults, `OUTBOX_*` variables override the file, and `--set` flags override both.

pub(crate) mod console;
mod dependent_defaults;
pub(crate) mod entries;
mod envelope;
pub(crate) mod error;
mod fan_out;
pub(crate) mod format;
mod layers;
mod listen;
pub(crate) mod load;
mod misplaced_database;
mod option_kind;
mod read;
pub(crate) mod resolve;
pub(crate) mod secrets;
pub(crate) mod sink_kind;
pub(crate) mod sink_types;
mod sinks;
mod source;
mod spelling;
mod syntax;
mod tables;
#[cfg(test)]
mod tests;
mod underscores;
pub(crate) mod workers;

pub(crate) use error::ConfigError;
pub(crate) use layers::CLIENT_VARIABLE;
pub(crate) use outbox_runtime::settings::host_and_pid;
pub(crate) use resolve::{ResolvedConfig, ResolvedStore};
pub(crate) use source::{ResolvedSource, Writers};
