//! The job protocol on SQLite. Each function runs inside the caller's transaction.

pub(crate) mod claim;
pub(crate) mod policy;
pub(crate) mod report;
