//! Integration tests that use the sinks through their public API.

mod common;
mod custom;
#[cfg(all(feature = "http", feature = "kafka", feature = "nats", feature = "rabbitmq", feature = "redis"))]
mod defaults;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "scripted")]
mod scripted;
#[cfg(feature = "stdout")]
mod stdout;
