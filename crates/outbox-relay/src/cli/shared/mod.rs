//! What several groups of commands use.

pub(super) mod announce;
pub(super) mod database;
pub(super) mod failure;
pub(super) mod out;
pub(super) mod selection;
pub(super) mod signals;
pub(super) mod sinks;
