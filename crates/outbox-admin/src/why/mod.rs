//! Diagnoses why events are not being delivered.
//!
//! [`rules`] combines the rules of one module per subject, [`verdict`] summarizes them, and [`explain`] applies them to
//! a single event.

mod action;
mod causes;
pub mod code;
pub mod event_output;
pub mod explain;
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
pub mod verdict;
