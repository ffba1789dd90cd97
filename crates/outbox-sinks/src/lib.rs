//! The [`Sink`] trait and the built-in sinks that the relay publishes events to.
//!
//! Each built-in sink has its own module and Cargo feature. Deserialize a [`SinkSpec`] to build one from its
//! configuration. A sink returns a [`Report`] for each message, and [`classify`] determines the cause of failures.
//! To write a sink of your own, use the [`custom`] module.
#![cfg_attr(
    not(all(feature = "kafka", feature = "scripted")),
    allow(dead_code, unused_imports, reason = "only the build for the integration tests has every sink")
)]

mod compat;
pub mod custom;
mod interface;
mod registry;
mod shared;
mod sinks;

pub use compat::{About, Complaint, Place, Seen, SinkConfig, batch, blame, build};
pub use interface::{
    Answer, Cause, ErrorKind, Header, Message, Progress, Refusal, Report, Scope, SendError, SendResult, Sink,
    classify,
};
pub use registry::{NotInThisBuild, SinkSpec};
pub use shared::secrets::secret;
pub use shared::tls::install_crypto_provider;
#[allow(unreachable_pub, reason = "some builds have no public sink")]
pub use sinks::*;

/// The items that the relay's other crates use. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::interface::report::error_kind_name;
    pub use crate::interface::{InternalSink, LineWaker, SLOW_RESPONSE_TIME, SendMode};
    pub use crate::shared::check_summary::split_warnings;
    pub use crate::shared::event_json::push_event_fields;
    pub use crate::shared::secrets::command::SecretCommand;
    #[cfg(feature = "http")]
    pub use crate::sinks::customer_endpoints::EndpointOptions;
}
