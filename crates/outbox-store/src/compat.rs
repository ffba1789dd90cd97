//! Aliases that keep the released names of renamed types working.

pub use crate::{AdminStore as Operate, EventHistory as EventStory, RelayHeartbeat as RelaySign};
