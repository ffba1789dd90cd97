//! Test doubles for sources and the store.

pub(crate) mod memory;
pub(crate) mod mirror;
