//! Parses what operators type.

pub mod filter;
pub mod status;
pub mod typed_time;
