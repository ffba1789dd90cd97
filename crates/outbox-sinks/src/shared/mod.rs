//! The code that several sinks share.

pub(crate) mod check_summary;
pub(crate) mod error;
pub(crate) mod event_json;
#[cfg(any(feature = "stdout", feature = "file"))]
pub(crate) mod json_lines;
#[cfg(feature = "_network")]
#[allow(dead_code, reason = "a build with a single sink uses only part of this module")]
pub(crate) mod options;
pub(crate) mod secrets;
pub(crate) mod sending;
pub(crate) mod tls;
