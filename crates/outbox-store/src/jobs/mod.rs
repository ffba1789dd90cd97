//! The interface between `outbox-worker` and the database. Applications use `outbox-worker` instead.
//!
//! A job is an event in a queue that has a [`JobPolicy`](crate::JobPolicy). A running job has a claim of its
//! own, so [`Store::sweep`](crate::Store::sweep) recovers it like any other claim. See "Jobs" in
//! `crates/outbox-store/PROTOCOL.md`.

mod error_text;
mod lease;
pub mod poison;
pub(crate) mod policy;
mod report;
mod store;
mod token;

pub use error_text::{DETAILS_SEPARATOR, MAX_DETAIL_BYTES, summary};
pub use lease::{JobsClaimed, LeaseRequest, LeasedJob};
pub use policy::{JobQueue, PolicyChange};
pub use report::{FinishedJob, JobOutcome, JobReport, JobStatus, Reply};
pub use store::{JobClaimer, JobStore};
pub use token::{InvalidToken, JobToken};
