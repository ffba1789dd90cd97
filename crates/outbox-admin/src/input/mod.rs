//! Parses what operators type.

pub mod filter;
pub mod names;
pub mod status;
pub mod typed_time;
