//! Builds the `outbox` commands that are suggested to operators, and makes them safe to paste into a shell.
//!
//! Shells have no common syntax for control characters. If an argument contains a control character, all
//! arguments are percent-encoded and `--percent-encoded` is added.

pub mod context;
mod line;
pub mod shell;
#[cfg(test)]
mod tests;

pub(crate) use line::is_copyable;
pub use line::{CommandLine, PROGRAM, decode_arguments};
