//! Delivers events from a transactional outbox to message brokers, webhooks and other sinks.
//!
//! For each queue, a [`Relay`] claims a batch of events, publishes it and records the results in the
//! database. You can run it as the `outbox` binary or embed it in your application.
//!
//! # Adding a sink
//!
//! Implement [`sink::CustomSink`], and call `Program::new().sink("mine", Mine::new).run()` from your `main`. The
//! [`Program`] has every command of `outbox`, and its configuration also accepts `type = "mine"`.
//!
//! # Embedding a relay
//!
//! This program delivers the `default` queue of a SQLite database to a custom sink. To use a built-in sink
//! instead, build it from a [`SinkSpec`](outbox_sinks::SinkSpec).
//!
//! ```no_run
#![doc = include_str!("../examples/embed.rs")]
//! ```
//!
//! An embedded relay logs through `tracing` and records metrics through the `metrics` crate. To serve the
//! health and metrics endpoints, pass [`Relay::health`] to [`http::serve`].

mod cli;
mod config;
mod debezium;
mod encode;
mod endpoint_feed;
pub mod health;
pub mod http;
mod logging;
mod metrics;
mod pipeline;
mod program;
mod route;
pub mod settings;
mod stores;
mod text;

#[doc(inline)]
pub use outbox_sinks::custom as sink;
pub use pipeline::{Drained, Relay, RelayBuilder};
pub use program::Program;
