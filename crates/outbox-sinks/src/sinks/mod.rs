//! The built-in sinks. `registry.rs` lists their types. The public modules are for tests.
#![allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "these modules are internal")]

#[cfg(feature = "_aws")]
pub(crate) mod aws;
#[cfg(feature = "http")]
pub(crate) mod customer_endpoints;
#[cfg(feature = "file")]
pub mod file;
#[cfg(feature = "http")]
pub(crate) mod http;
#[cfg(feature = "kafka")]
pub(crate) mod kafka;
#[cfg(feature = "nats")]
pub(crate) mod nats;
#[cfg(feature = "null")]
pub(crate) mod null;
#[cfg(feature = "pubsub")]
pub(crate) mod pubsub;
#[cfg(feature = "rabbitmq")]
pub(crate) mod rabbitmq;
#[cfg(feature = "redis")]
pub(crate) mod redis;
#[cfg(feature = "scripted")]
pub mod scripted;
#[cfg(feature = "stdout")]
pub mod stdout;
