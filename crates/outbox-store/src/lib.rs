//! What the relay knows of a database: domain types and the [`Store`] contract.
//!
//! A store abstracts at the level of operations (claim, settle, sweep …), never of SQL. What each operation promises
//! is said on the trait; the `contract` feature holds the cases that every store is tested with.

mod admin;
mod backoff;
mod claim;
mod compat;
#[cfg(feature = "contract")]
pub mod contract;
mod database;
pub mod duration_or_off;
mod event;
mod policy;
mod stats;
mod store;
mod text;

pub use admin::search::{EventFilter, EventHistory, EventState, EventTry, FoundEvents, RowKind, StoredEvent};
pub use admin::store::{Action, AdminStore, BlockedKey, Change, RelayHeartbeat, Session, turn_of_claims};
pub use backoff::ExponentialBackoff;
pub use claim::{Claim, Claimed, Settled, Verdict};
pub use compat::{EventStory, Operate, RelaySign};
pub use database::{Address, Database, ReadAgain};
pub use event::{Event, Payload, RowRef, weight};
pub use policy::{OnFailed, Ordering, Published, QueuePolicy};
pub use stats::{
    FailedEvent, QueueAlarm, QueueStats, SchemaState, Selection, Swept, SweptRow, WalCheckpoint,
};
pub use store::{Claimer, HEADLESS_KEYS, OrphansFrom, Refused, Store, StoreError, recover_in_parts};
pub use text::{is_json, percent_decoded, storable};

/// What `last_error` says of a row whose relays died often enough to give it up.
pub const MAX_RETRIES_EXCEEDED: &str = "Max retries exceeded without ACK";

/// How `last_error` begins of an event that stepped aside because its sink is down: no alarm of its own, for the sink has one.
pub const SINK_IS_DOWN: &str = "the sink is down";

/// The receipt of a FAILED row that an operator gave up.
pub const DISCARDED: &str = "discarded";

/// The receipt of an event that an operator gave up before it was delivered.
pub const CANCELLED: &str = "cancelled";
