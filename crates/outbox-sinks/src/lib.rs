//! The [`Sink`] trait and the built-in sinks that the relay publishes events to.
//!
//! Each built-in sink has its own module and Cargo feature. Deserialize a [`SinkSpec`] to build one from its
//! configuration. A sink returns a [`Report`] for each message, and [`classify`] determines the cause of failures.
//! To write a sink of your own, use the [`custom`] module.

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
#[doc(hidden)]
pub use interface::{LineWaker, PROXY_IS_DOWN, SLOW_RESPONSE_TIME, SendMode, report::error_kind_name};
pub use registry::{NotInThisBuild, SinkSpec};
pub use shared::secrets::secret;
pub use shared::tls::install_crypto_provider;
#[doc(hidden)]
pub use shared::{
    check_summary::split_warnings, event_json::push_event_fields, secrets::command::SecretCommand,
};
#[allow(unused_imports, unreachable_pub, reason = "a build without features has no sinks")]
pub use sinks::*;
