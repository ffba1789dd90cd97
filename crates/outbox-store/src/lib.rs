//! The interface between the outbox relay and its database.
//!
//! Each database engine implements these traits:
//!
//! - [`Database`] validates the engine's settings and opens a store.
//! - [`Store`] and [`Claimer`] claim events, record their outcomes and maintain the outbox tables.
//! - [`AdminStore`] lets operators search for events and change them.
//!
//! The traits describe whole operations, such as claim, settle and sweep, and never expose SQL. Each method
//! documents its guarantees. The contract tests in `tests/src/contract` check them.
//!
//! Applications can rely on [`Store::migrate`], [`Store::close`], [`Database::open`], [`Address`], [`StoreError`],
//! [`QueuePolicy`], [`Event`] and the types that `outbox-worker` re-exports. Everything else is internal, and can change in any release.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

mod admin;
pub mod adoption;
mod backoff;
mod claim;
mod database;
pub mod duration;
pub mod duration_or_off;
mod error;
mod event;
pub mod jobs;
pub mod limits;
pub mod lines;
mod log_limit;
mod migrations;
mod policy;
mod retention;
mod retry;
pub mod routing;
pub mod schedules;
pub mod sources;
mod stats;
mod store;
pub mod stored_error;
mod sweep;
mod text;

pub use admin::action_store::{ACTION_LEASE, ActionLease, ActionStore, ActionUpdate, NewAction};
pub use admin::audit::{Action, ActionState};
pub use admin::change::ChangeKind;
pub use admin::change::{Change, turn_of_claims};
pub use admin::dead_letters::{FailedEvent, Selection, list_dead_letters};
pub use admin::diagnostics::{BlockedKey, Hold, OpenClaims, PostponedEvents, RowLock, Session};
pub use admin::heartbeat::RelayHeartbeat;
pub use admin::history::{Delivery, EventHistory, EventTry};
pub use admin::job_search::{find_job_ids, find_jobs};
pub use admin::job_stats::{BusyWorker, JobQueueStats, JobRun};
pub use admin::outstanding::{HeldEvent, OutstandingRow, OutstandingWork};
pub use admin::phase::{Phase, PhaseCount};
pub use admin::sample::{BacklogSample, SampledRows};
pub use admin::search::StoredPayload;
pub use admin::search::{EventFilter, EventState, FoundEvents, RowKind, StoredEvent};
pub use admin::seq_advance::SeqAdvance;
pub use admin::store::AdminStore;
pub use backoff::ExponentialBackoff;
pub use claim::{Claim, Claimed, Settled, Verdict};
pub use claim::{ClaimLimits, ClaimOutcome, Remainder};
pub use database::{Address, Database, ReadAgain};
pub use error::{Refused, StoreError};
pub use event::{Event, Payload, RowRef, weight};
pub use jobs::policy::JobPolicy;
pub use limits::RateLimit;
pub use log_limit::LogLimit;
pub use migrations::SchemaState;
pub use policy::{OnFailed, Ordering, Published, QueuePolicy};
pub use retention::{PurgeBatch, PurgeCursor};
pub use retry::RetryPolicy;
pub use stats::QueueStats;
pub use store::{Claimer, Store};
pub use stored_error::{MAX_RETRIES_EXCEEDED, SINK_IS_DOWN};
pub use sweep::{HEADLESS_KEYS, OrphansFrom, Swept, SweptRow, WalCheckpoint};
pub use text::{is_json, percent_decoded, storable};

/// The header that a replay adds to an event. Its value differs for each replay.
pub const REPLAY_HEADER: &str = "x-outbox-replay";

/// The header in which the Python client stores the defaults of a payload's unset fields. It counts as a part of the payload.
pub const UNSET_FIELDS_HEADER: &str = "x-outbox-unset";

/// The header that has the relay's `store.name`.
pub const STORE_HEADER: &str = "outbox-store";

/// The value of the `receipt` column for a dead letter that an operator discarded.
pub const DISCARDED: &str = "discarded";

/// The value of the `receipt` column for an event that an operator cancelled before it was delivered.
pub const CANCELLED: &str = "cancelled";
