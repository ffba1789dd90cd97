//! Loads and validates the relay's configuration.
//!
//! The file overrides the defaults, `OUTBOX_*` variables override the file, and `--set` flags override both.

// The relay parses a private `FileConfig` and validates it into a private `ResolvedConfig`, so new settings
// do not change the public API. The public types are adapters in `compat.rs`.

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

pub use outbox_postgres::{Config as PostgresConfig, Pooler, WakeUp};
pub(crate) use outbox_runtime::settings::host_and_pid;
pub use outbox_sinks::secret::SecretUrl;
pub use outbox_sqlite::{Config as SqliteConfig, Synchronous};

pub use crate::compat::{
    Config, Engine, HttpConfig, Loaded, QueueConfig, RelayConfig, Settings, StoreConfig, StoreSettings,
    SweeperConfig, load,
};
pub use entries::Entry;
pub use error::ConfigError;
pub(crate) use layers::CLIENT_VARIABLE;
pub(crate) use resolve::{ResolvedConfig, ResolvedStore};
pub(crate) use source::ResolvedSource;
