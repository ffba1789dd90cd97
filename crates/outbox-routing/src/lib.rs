//! Fan-out: the sink that copies each event to the queues whose filters match it, and to their matching endpoints.
//!
//! This crate is internal and has no stable API.
#![allow(
    missing_docs,
    clippy::exhaustive_structs,
    clippy::missing_errors_doc,
    reason = "this crate is internal"
)]

mod copies;
pub mod fields;
mod filter;
mod sink;

pub use copies::EndpointRoute;
pub use filter::{FanOutSettings, FanOutTarget, Filter, deleting_job_queue};
pub use sink::FanOut;
