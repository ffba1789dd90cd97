//! Status, diagnosis and repairs, shared by the command line and the web console.
//!
//! This crate is internal and has no stable API. Use the `outbox` command instead.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

pub mod access;
pub mod action_kind;
pub mod actions;
pub mod adoption;
pub mod check;
pub mod command_line;
pub mod copies;
pub mod endpoint_list;
pub mod format;
pub mod input;
pub mod limit_text;
mod query_timeout;
pub mod queue_kinds;
pub mod queue_list;
pub mod status;
pub mod table;
pub mod terminal;
pub mod vocabulary;
pub mod why;
pub mod work;
pub mod wrap;
