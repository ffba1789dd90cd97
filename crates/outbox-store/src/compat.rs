//! Aliases for the old names of renamed types, kept for backward compatibility.

pub use crate::{AdminStore as Operate, EventHistory as EventStory, RelayHeartbeat as RelaySign};
