//! Builds the `outbox` commands that are suggested to operators, and makes them safe to paste into a shell.
//!
//! Shells have no common syntax for control characters. If an argument contains a control character, all
//! arguments are percent-encoded and `--percent-encoded` is added.

pub(crate) mod context;
mod line;
pub(crate) mod shell;
#[cfg(test)]
mod tests;

pub(crate) use line::{CommandLine, decode_arguments, is_copyable};
