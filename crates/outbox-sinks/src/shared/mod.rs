//! The code that several sinks share.

pub(crate) mod check_summary;
pub(crate) mod error;
pub(crate) mod event_json;
pub(crate) mod json_lines;
pub(crate) mod options;
pub(crate) mod secrets;
pub(crate) mod sending;
pub(crate) mod tls;
