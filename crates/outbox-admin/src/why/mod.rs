//! Diagnoses why events are not being delivered.
//!
//! `outbox-runtime` finds the work that has stalled, and every stall is reported. [`rules`] looks for causes with one
//! module per subject, [`verdict`] summarizes them, and [`explain`] applies them to
//! a single event.

mod action;
mod backlog;
mod causes;
pub mod code;
mod dead_letters;
pub mod endpoint;
pub mod event_output;
pub mod explain;
mod fan_out;
pub(crate) mod held;
#[cfg(test)]
mod history_tests;
pub mod job;
pub mod job_details;
mod key;
pub mod limit;
pub mod lock;
pub mod reason;
mod relay;
mod retry;
pub mod rules;
pub mod schedule;
pub mod sink;
pub mod source;
mod stall;
mod types;
pub mod verdict;
mod worker;
