//! Reads, hides and reloads secrets.

pub(crate) mod command;
pub(crate) mod reload;
pub mod secret;
