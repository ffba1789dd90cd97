//! The relay's lifecycle: construction, task supervision, heartbeats, monitoring and shutdown.

mod builder;
mod heartbeat;
mod monitor;
mod relay;
mod supervisor;

pub use builder::RelayBuilder;
pub use relay::{Drained, Relay};
