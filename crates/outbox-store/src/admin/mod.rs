//! Administration: searching for events, changing them manually, the audit log and diagnostics.

pub(crate) mod search;
pub(crate) mod store;
