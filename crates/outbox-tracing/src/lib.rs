//! Exports a span for each send of an event that belongs to a sampled trace.
//!
//! This crate is internal and has no stable API.
#![allow(
    missing_docs,
    clippy::exhaustive_structs,
    clippy::missing_errors_doc,
    reason = "this crate is internal"
)]

#[cfg(feature = "otlp")]
mod collector;
mod options;
mod sends;
#[cfg_attr(not(feature = "otlp"), path = "tracer_unavailable.rs")]
mod tracer;

pub use options::TracingOptions;
pub use sends::Sends;
pub use tracer::Tracer;
