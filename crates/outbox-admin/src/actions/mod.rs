//! The actions that change events or queues, and are recorded in the audit log.

pub mod backfill;
mod backfill_check;
pub mod bulk;
pub mod endpoints;
pub mod limits;
pub mod matching;
pub mod moves;
mod order;
pub mod outcome;
pub mod queues;
pub mod record;
mod release;
mod restore;
mod retention;
mod reversal;
pub mod runner;
pub mod schedules;
pub mod tenants;
pub mod undo;

/// Maximum number of events read per query.
pub(crate) const PAGE_SIZE: u32 = 5_000;
