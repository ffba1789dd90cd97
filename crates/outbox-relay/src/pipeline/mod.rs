//! The relay's runtime.
//!
//! * [`process`] builds the relay and supervises its tasks.
//! * [`delivery`] claims, publishes and settles events.
//! * [`availability`] tracks which sinks and destinations are available.
//!
//! Each of these modules depends only on those below it in the list. The first two also share [`state`] and
//! [`store_backoff`].

mod availability;
mod delivery;
mod process;
mod state;
mod store_backoff;

pub(crate) use delivery::misconfiguration::review_queue;
pub(crate) use process::{DrainReport, Drains};
pub use process::{Drained, Relay, RelayBuilder};
