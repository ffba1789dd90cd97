//! Builds every `outbox` command that is suggested to an operator, so that it is safe to paste into a shell.
//!
//! Shells have no common syntax for control characters. A command that needs one has its arguments
//! percent-encoded instead, and carries the flag `--percent-encoded`.

pub(crate) mod context;
mod line;
pub(crate) mod shell;
#[cfg(test)]
mod tests;

pub(crate) use line::{CommandLine, decode_arguments, is_copyable};
