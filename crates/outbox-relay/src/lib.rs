//! The relay as a library: per queue claim → route → encode → publish → settle. The binary `outbox` wires it.

pub mod cli;
mod command;
mod compat;
pub mod config;
mod console;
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

pub use compat::{RelayParts, SinkBinding};
pub use pipeline::{Drained, Relay, RelayBuilder};
