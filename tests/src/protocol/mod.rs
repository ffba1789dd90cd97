//! An exhaustive model checker for the claim protocol in `crates/outbox-store/PROTOCOL.md`.
//!
//! The model has up to two relays and a few rows that share one ordering key. Other keys appear only through
//! their effect on the scan. Each step is one database transaction or one publish. The model covers:
//!
//! - Writers that are assigned a `seq` early and commit late.
//! - Events that wait behind a retried event with the same key until that event is delivered.
//! - Relays that keep publishing after their claim expires, or crash and lose their scan cursor.
//! - Acknowledgements that are lost after delivery.
//! - Dead letters, which are either skipped or block the key until an operator acts.
//! - An application that locks one row at a time. Claiming skips the row, but settling and sweeping wait for
//!   the lock.
//!
//! A claim is a single atomic step, and delayed events are not modelled. The search checks two properties:
//!
//! - **Ordering:** if one row precedes another in both `seq` and commit order, it is also delivered first.
//!   Redeliveries are ignored. With serialised writers, the two orders are the same.
//! - **Liveness:** from every reachable state, all rows can still be settled with none left waiting.

mod claim;
mod search;
mod state;
mod step;

pub use search::{Outcome, assert_holds, search};

/// The size of the model, the faults that it includes and the protocol rules that it applies.
#[derive(Clone, Copy, Debug)]
pub struct ModelConfig {
    /// The number of rows with the modelled key, at most 5.
    pub rows: usize,
    /// The maximum number of rows in a claim.
    pub batch: usize,
    /// The maximum number of followers in a claim. A follower is a row that waited behind a blocking event.
    pub followers: usize,
    /// The number of retries before a row becomes a dead letter.
    pub retries: u8,
    /// The number of relays, either 1 or 2.
    pub relays: usize,
    /// Whether writers are serialised, so that each row is inserted only after the previous one commits.
    pub serial: bool,
    /// Whether a dead letter blocks its key, as with `on_failed = "block"`.
    pub block: bool,
    /// Whether relays can crash.
    pub crash: bool,
    /// Whether an application can lock a row temporarily, for example through a foreign key check.
    pub locks: bool,
    /// The number of states after which the search stops.
    pub max_states: usize,
    /// The protocol rules that are enabled.
    pub rules: Rules,
}

/// The protocol's rules. Tests disable each rule in turn to show that it is necessary.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// If a transaction was open during a scan, the scan cursor moves back once that transaction ends. The
    /// next scan then finds the transaction's rows.
    pub watch_transactions: bool,
    /// When a claim collects the rows waiting on an unblocked key, it stops at a row that is being retried.
    pub stop_walk_at_retry: bool,
    /// A key stays in the table of blocked keys as long as any row that waited on the key is in flight.
    pub keep_block_in_flight: bool,
    /// A ready row is parked if an earlier event blocks its key, so that later claims skip the row.
    pub park_all: bool,
    /// The scan cursor does not advance past rows that are in flight.
    pub pin_cursor_in_flight: bool,
    /// If a row cannot be parked because it is locked, later rows with the same key are not parked either.
    pub park_in_order: bool,
}

impl Default for ModelConfig {
    fn default() -> Self {
        let rules = Rules {
            watch_transactions: true,
            stop_walk_at_retry: true,
            keep_block_in_flight: true,
            park_all: true,
            pin_cursor_in_flight: true,
            park_in_order: true,
        };
        Self {
            rows: 3,
            batch: 2,
            followers: 1,
            retries: 1,
            relays: 2,
            serial: false,
            block: false,
            crash: true,
            locks: false,
            max_states: 4_000_000,
            rules,
        }
    }
}
