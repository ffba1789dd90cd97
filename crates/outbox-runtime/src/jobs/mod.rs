//! Hands out and runs jobs.
//!
//! - [`dispatch`] hands out jobs and records their outcomes. The HTTP API uses it directly.
//! - [`runner`] runs jobs in this process, for Rust handlers and for `outbox work`.
//! - [`policy`] stores the policies of job queues.
//! - [`command`] runs a command for each job.

pub mod command;
pub mod dispatch;
pub mod policy;
pub mod runner;
