//! Administration: searching for events, changing them manually, the audit log and diagnostics.

pub(crate) mod action_store;
pub(crate) mod audit;
pub(crate) mod change;
pub(crate) mod dead_letters;
pub(crate) mod diagnostics;
pub(crate) mod heartbeat;
pub(crate) mod history;
pub(crate) mod job_search;
pub(crate) mod job_stats;
pub(crate) mod outstanding;
pub(crate) mod phase;
pub(crate) mod sample;
pub(crate) mod search;
pub(crate) mod seq_advance;
pub(crate) mod store;
