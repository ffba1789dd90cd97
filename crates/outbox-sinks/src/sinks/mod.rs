//! The built-in sinks. The crate root exports the public ones, and `registry.rs` lists their types.

#[cfg(feature = "_aws")]
pub(crate) mod aws;
#[cfg(feature = "http")]
pub(crate) mod customer_endpoints;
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
#[cfg(feature = "pubsub")]
pub(crate) mod pubsub;
#[cfg(feature = "rabbitmq")]
pub mod rabbitmq;
#[cfg(feature = "redis")]
pub mod redis;
#[cfg(feature = "scripted")]
pub mod scripted;
#[cfg(feature = "stdout")]
pub mod stdout;
