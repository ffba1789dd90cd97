//! The interface between the outbox relay and its database.
//!
//! Each database engine implements these traits:
//!
//! - [`Database`] validates the engine's settings and opens a store.
//! - [`Store`] and [`Claimer`] claim events, record their outcomes and maintain the outbox tables.
//! - [`AdminStore`] is optional. It lets operators search for events and change them.
//!
//! The traits describe whole operations, such as claim, settle and sweep, and never expose SQL. Each method
//! documents its guarantees. The contract tests in `tests/src/contract` check them.

mod admin;
#[doc(hidden)]
pub mod adoption;
mod backoff;
mod claim;
mod database;
#[doc(hidden)]
pub mod duration;
pub mod duration_or_off;
mod error;
mod event;
#[doc(hidden)]
pub mod jobs;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod lines;
mod log_limit;
mod migrations;
mod policy;
mod retention;
mod retry;
#[doc(hidden)]
pub mod routing;
#[doc(hidden)]
pub mod schedules;
#[doc(hidden)]
pub mod sources;
mod stats;
mod store;
#[doc(hidden)]
pub mod stored_error;
mod sweep;
mod text;

#[doc(hidden)]
pub use admin::action_store::{ACTION_LEASE, ActionLease, ActionStore, ActionUpdate, NewAction};
pub use admin::audit::{Action, ActionState};
#[doc(hidden)]
pub use admin::change::ChangeKind;
pub use admin::change::{Change, turn_of_claims};
pub use admin::dead_letters::{FailedEvent, Selection};
pub use admin::diagnostics::{BlockedKey, Hold, OpenClaims, PostponedEvents, RowLock, Session};
pub use admin::heartbeat::RelayHeartbeat;
pub use admin::history::{Delivery, EventHistory, EventTry};
#[doc(hidden)]
pub use admin::job_search::{find_job_ids, find_jobs};
pub use admin::job_stats::{BusyWorker, JobQueueStats, JobRun};
#[doc(hidden)]
pub use admin::outstanding::{HeldEvent, OutstandingRow, OutstandingWork};
#[doc(hidden)]
pub use admin::phase::{Phase, PhaseCount};
#[doc(hidden)]
pub use admin::sample::{BacklogSample, SampledRows};
#[doc(hidden)]
pub use admin::search::StoredPayload;
pub use admin::search::{EventFilter, EventState, FoundEvents, RowKind, StoredEvent};
#[doc(hidden)]
pub use admin::seq_advance::SeqAdvance;
pub use admin::store::AdminStore;
pub use backoff::ExponentialBackoff;
pub use claim::{Claim, Claimed, Settled, Verdict};
#[doc(hidden)]
pub use claim::{ClaimLimits, ClaimOutcome, Remainder};
pub use database::{Address, Database, ReadAgain};
pub use error::{Refused, StoreError};
pub use event::{Event, Payload, RowRef, weight};
pub use jobs::policy::JobPolicy;
#[doc(inline)]
pub use limits::RateLimit;
#[doc(hidden)]
pub use log_limit::LogLimit;
pub use migrations::SchemaState;
pub use policy::{OnFailed, Ordering, Published, QueuePolicy};
#[doc(hidden)]
pub use retention::{PurgeBatch, PurgeCursor};
pub use retry::RetryPolicy;
pub use stats::QueueStats;
pub use store::{Claimer, Store, recover_in_parts};
#[doc(inline)]
pub use stored_error::{MAX_RETRIES_EXCEEDED, SINK_IS_DOWN};
pub use sweep::{HEADLESS_KEYS, OrphansFrom, Swept, SweptRow, WalCheckpoint};
pub use text::{is_json, percent_decoded, storable};

/// The header that a replay adds to an event. Its value differs for each replay.
#[doc(hidden)]
pub const REPLAY_HEADER: &str = "x-outbox-replay";

/// The header in which the Python client stores the defaults of a payload's unset fields. It counts as a part of the payload.
#[doc(hidden)]
pub const UNSET_FIELDS_HEADER: &str = "x-outbox-unset";

/// The header that has the relay's `store.name`.
#[doc(hidden)]
pub const STORE_HEADER: &str = "outbox-store";

/// The value of the `receipt` column for a dead letter that an operator discarded.
pub const DISCARDED: &str = "discarded";

/// The value of the `receipt` column for an event that an operator cancelled before it was delivered.
pub const CANCELLED: &str = "cancelled";
