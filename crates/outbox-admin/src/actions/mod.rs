//! The actions that change events or queues, and are recorded in the audit log.

pub mod backfill;
pub mod bulk;
pub mod endpoints;
pub mod limits;
pub mod moves;
mod order;
pub mod outcome;
pub mod queues;
mod release;
mod restore;
mod retention;
pub mod runner;
pub mod schedules;
pub mod tenants;
pub mod undo;

/// Maximum number of events read per query.
pub(crate) const PAGE_SIZE: u32 = 5_000;
