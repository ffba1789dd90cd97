//! Released names that the crate no longer uses itself.

pub use crate::{AdminStore as Operate, EventHistory as EventStory, RelayHeartbeat as RelaySign};
