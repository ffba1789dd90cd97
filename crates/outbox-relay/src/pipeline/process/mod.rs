//! The relay's lifecycle: construction, task supervision, heartbeats, monitoring and shutdown.

mod builder;
mod heartbeat;
mod jobs;
mod monitor;
mod relay;
mod supervisor;

pub use builder::RelayBuilder;
pub(crate) use relay::{DrainReport, Drains};
pub use relay::{Drained, Relay};
