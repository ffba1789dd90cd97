//! Background maintenance for the outbox.
//!
//! The [`Sweeper`] runs in rounds. It recovers the events of expired claims, turns poison messages into dead
//! letters, deletes events after their retention period, and checkpoints SQLite's write-ahead log (WAL).
//!
//! Any number of relays can sweep concurrently. An error never stops the relay: the sweeper logs it, counts
//! it in a metric, and retries in the next round.
//!
//! This crate is internal and has no stable API.
#![allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "this crate is internal")]

mod report;
mod requests;
mod retention_scan;
mod rounds;

pub use report::SweepReport;
pub use requests::SweepRequests;
pub use rounds::{Sweeper, SweeperSettings};
