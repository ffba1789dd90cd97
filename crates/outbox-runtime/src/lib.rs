//! The parts of a running process that the relay and the Rust worker share.
//!
//! This crate is internal and has no stable API. Applications use `outbox-relay` or `outbox-worker`.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

pub mod hints;
#[cfg(feature = "http-server")]
pub mod http_server;
pub mod jobs;
pub mod process;
pub mod routing;
pub mod schedule;
pub mod settings;
pub mod stalls;
pub mod status;
pub mod trace_context;
