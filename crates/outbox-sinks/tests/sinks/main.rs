//! Integration tests that use the sinks through their public API.

mod common;
mod custom;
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
