//! Diagnostics and operator actions, shared by the command line and the web console.

pub(crate) mod bulk;
pub(crate) mod explain;
pub(crate) mod filter;
pub(crate) mod format;
pub(crate) mod groups;
pub(crate) mod job_details;
pub(crate) mod job_queue;
pub(crate) mod job_reasons;
pub(crate) mod job_tables;
pub(crate) mod moves;
pub(crate) mod outcome;
pub(crate) mod reason;
pub(crate) mod reasons;
pub(crate) mod relay_view;
pub(crate) mod runner;
pub(crate) mod typed_time;
pub(crate) mod undo;
pub(crate) mod view;
