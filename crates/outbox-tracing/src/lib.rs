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
mod dropped;
mod environment;
#[cfg(feature = "otlp")]
mod exporter;
mod options;
mod sends;
#[cfg(feature = "otlp")]
mod settings;
#[cfg_attr(not(feature = "otlp"), path = "tracer_unavailable.rs")]
mod tracer;
#[cfg(feature = "otlp")]
mod transport;

pub use environment::unused_endpoint_notice;
pub use options::TracingOptions;
pub use sends::Sends;
pub use tracer::Tracer;
