//! Integration tests that use the sinks through their public API.

mod batch;
mod common;
mod custom;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(all(feature = "http", feature = "kafka", feature = "nats", feature = "rabbitmq", feature = "redis"))]
mod options;
#[cfg(feature = "scripted")]
mod scripted;
#[cfg(feature = "stdout")]
mod stdout;
