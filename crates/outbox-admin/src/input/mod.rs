//! Parses what operators type, and suggests corrections.

pub mod filter;
pub mod hints;
pub mod status;
pub mod typed_time;
