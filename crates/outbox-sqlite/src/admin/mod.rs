//! Queries and changes for the operator commands and the web console.
//!
//! Each function runs in a transaction that the caller provides.

pub(crate) mod actions;
pub(crate) mod audit_log;
pub(crate) mod change;
pub(crate) mod diagnosis;
pub(crate) mod events;
pub(crate) mod forms;
pub(crate) mod heartbeats;
pub(crate) mod job_stats;
pub(crate) mod queues;
pub(crate) mod seq_counter;
pub(crate) mod tenants;
