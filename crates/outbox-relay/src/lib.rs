//! The relay as a library: per queue claim → route → encode → publish → settle. The binary `outbox` wires it.

pub mod cli;
mod command;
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
mod signs;
mod stores;
mod terminal;
mod text;

pub use pipeline::{Drained, Relay, RelayParts, SinkBinding};
