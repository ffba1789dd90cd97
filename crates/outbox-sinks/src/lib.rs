//! The [`Sink`] trait and the built-in sinks that the relay publishes events to.
//!
//! Each built-in sink has a Cargo feature. Deserialize a [`SinkSpec`] to build one from its configuration.
//! To write a sink of your own, use the [`custom`] module.
//!
//! Applications can rely on those two, on [`install_crypto_provider`], and on [`Sink`] with the types in its
//! methods. Everything else is internal, and can change in any release.
#![cfg_attr(
    not(all(feature = "kafka", feature = "scripted")),
    allow(dead_code, unused_imports, reason = "only the build for the integration tests has every sink")
)]

pub mod custom;
mod interface;
mod registry;
mod shared;
mod sinks;

pub use interface::{
    Answer, Cause, ErrorKind, Header, Message, Progress, Refusal, Report, Scope, SendError, SendResult, Sink,
    classify,
};
pub use registry::SinkSpec;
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
