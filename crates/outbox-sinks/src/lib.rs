//! The [`Sink`] trait and the built-in sinks that the relay publishes events to.
//!
//! Each built-in sink has its own module and Cargo feature. Deserialize a [`SinkSpec`] to build one from its
//! configuration. A sink returns a [`Report`] for each message, and [`classify`] determines the cause of failures.
//! To write a sink of your own, use the [`custom`] module.

#[allow(dead_code, reason = "a build with few sinks uses only some of the conversions")]
mod answer;
#[cfg(feature = "_aws")]
mod aws;
#[allow(dead_code, reason = "unused in builds without a sink that sends messages one at a time")]
pub mod batch;
pub mod classify;
mod compat;
pub mod custom;
mod error;
mod event_json;
mod headers;
#[cfg(any(feature = "stdout", feature = "file"))]
mod json_lines;
mod line_waker;
mod message;
#[cfg(feature = "_network")]
#[allow(dead_code, reason = "a build with a single sink uses only part of this module")]
mod options;
#[cfg(feature = "_network")]
mod pem;
#[cfg(any(feature = "nats", feature = "rabbitmq", feature = "redis"))]
#[allow(dead_code, reason = "a build with a single sink uses only part of this module")]
mod pool;
mod progress;
#[cfg(feature = "pubsub")]
mod pubsub;
#[cfg(any(feature = "nats", feature = "rabbitmq", feature = "redis"))]
mod reconnect;
mod registry;
mod reload;
mod report;
mod requests;
pub mod secret;
mod secret_command;
mod sink;
#[cfg(any(feature = "kafka", feature = "nats", feature = "redis"))]
mod text;
mod warnings;

#[cfg(feature = "file")]
pub mod file;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(feature = "nats")]
pub mod nats;
#[cfg(feature = "null")]
pub mod null;
#[cfg(feature = "rabbitmq")]
pub mod rabbitmq;
#[cfg(feature = "redis")]
pub mod redis;
#[cfg(feature = "scripted")]
pub mod scripted;
#[cfg(feature = "stdout")]
pub mod stdout;

pub use answer::{Answer, Cause, Refusal};
pub use compat::{About, Complaint, Place, Seen, SinkConfig, blame, build};
#[doc(hidden)]
pub use event_json::push_event_fields;
pub use headers::Header;
#[doc(hidden)]
pub use line_waker::LineWaker;
pub use message::Message;
pub use progress::Progress;
pub use registry::{NotInThisBuild, SinkSpec};
#[doc(hidden)]
pub use report::error_kind_name;
pub use report::{ErrorKind, Report, Scope, SendError, SendResult};
#[doc(hidden)]
pub use secret_command::SecretCommand;
pub use sink::Sink;
#[doc(hidden)]
pub use sink::{PROXY_IS_DOWN, SLOW_RESPONSE_TIME, SendMode};
#[doc(hidden)]
pub use warnings::split_warnings;

/// Installs *ring* as the process-wide rustls cryptography provider, unless one is already installed.
///
/// Call this at the start of `main`, before you build a sink that uses TLS.
pub fn install_crypto_provider() {
    // This fails only if a provider is already installed.
    #[cfg(feature = "_crypto-provider")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}
