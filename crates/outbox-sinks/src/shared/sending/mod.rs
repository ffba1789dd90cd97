//! Sends the messages of a batch in order, as requests or over pooled connections.

#[allow(dead_code, reason = "unused in builds without a sink that sends messages one at a time")]
pub(crate) mod batch;
#[cfg(any(feature = "nats", feature = "rabbitmq", feature = "redis"))]
#[allow(dead_code, reason = "a build with a single sink uses only part of this module")]
pub(crate) mod pool;
#[cfg(any(feature = "nats", feature = "rabbitmq", feature = "redis"))]
mod reconnect;
pub(crate) mod requests;
