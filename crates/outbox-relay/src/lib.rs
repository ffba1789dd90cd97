//! Delivers events from a transactional outbox to message brokers, webhooks and other sinks.
//!
//! For each queue, a [`Relay`] claims a batch of events, publishes it and records the results in the
//! database. You can run it as the `outbox` binary or embed it in your application.
//!
//! # Embedding a relay
//!
//! This program delivers the `default` queue of a SQLite database to standard output until you press Ctrl-C:
//!
//! ```no_run
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use outbox_relay::Relay;
//! use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
//! use outbox_sinks::SinkSpec;
//! use outbox_sqlite::{SqliteOptions, SqliteStore};
//! use outbox_store::{QueuePolicy, Store};
//! use tokio_util::sync::CancellationToken;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let options = SqliteOptions { create: true, ..SqliteOptions::new("app.db", "relay-1") };
//!     let store = Arc::new(SqliteStore::open(options).await?);
//!     store.migrate().await?;
//!
//!     // A `SinkSpec` takes a sink's type and options. You can also implement `Sink` yourself.
//!     let sink: SinkSpec = toml::from_str(r#"type = "stdout""#)?;
//!     let relay = Relay::builder("relay-1", store)
//!         .sink("out", sink.build("out")?, Envelope::Raw)
//!         .queue(QueueSettings {
//!             policy: Arc::new(QueuePolicy::named("default")),
//!             sink: "out".to_owned(),
//!             destination: None,
//!             // Keep this well below the policy's lease, which is 60 seconds by default.
//!             publish_timeout: Duration::from_secs(20),
//!             retry: Backoff::default(),
//!         })
//!         .build()?;
//!
//!     let shutdown = CancellationToken::new();
//!     let trigger = shutdown.clone();
//!     tokio::spawn(async move {
//!         let _ = tokio::signal::ctrl_c().await;
//!         trigger.cancel();
//!     });
//!     relay.run(shutdown).await?;
//!     Ok(())
//! }
//! ```
//!
//! An embedded relay logs through `tracing` and records metrics through the `metrics` crate. To serve the
//! health and metrics endpoints, pass [`Relay::health`] to [`http::serve`].

pub mod cli;
mod command;
mod compat;
pub mod config;
mod console;
mod database_errors;
pub mod health;
mod hints;
pub mod http;
pub mod logging;
pub mod metrics;
mod operate;
mod pipeline;
pub mod route;
pub mod settings;
mod status_report;
mod stores;
mod terminal;
mod text;
mod worker_api;

pub use compat::{RelayParts, SinkBinding};
pub use pipeline::{Drained, Relay, RelayBuilder};
