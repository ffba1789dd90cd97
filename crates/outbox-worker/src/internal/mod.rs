//! The machinery that this crate shares with the `outbox` binary. It is not meant for applications.
//!
//! - [`dispatch`] hands out jobs and records their outcomes. The HTTP API uses it directly.
//! - [`runner`] runs jobs in this process, for Rust handlers and for `outbox work`.
//! - [`schedule`] enqueues the events of cron schedules.
//! - [`status`] tells operators what a process is doing.

pub mod claim_pacing;
pub mod dispatch;
pub mod policy;
pub mod runner;
pub mod schedule;
pub mod settings;
pub mod status;
