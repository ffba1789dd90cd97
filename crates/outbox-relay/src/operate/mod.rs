//! Diagnostics and operator actions, shared by the command line and the web console.

mod action_reasons;
pub(crate) mod bulk;
mod causes;
pub(crate) mod explain;
pub(crate) mod filter;
pub(crate) mod format;
pub(crate) mod groups;
pub(crate) mod job_details;
pub(crate) mod job_queue;
pub(crate) mod job_reasons;
pub(crate) mod job_tables;
mod key_reasons;
mod lock_reasons;
pub(crate) mod moves;
pub(crate) mod outcome;
pub(crate) mod reason;
pub(crate) mod reasons;
mod relay_reasons;
pub(crate) mod relay_view;
mod retry_reasons;
pub(crate) mod runner;
pub(crate) mod sink_reasons;
pub(crate) mod typed_time;
pub(crate) mod undo;
pub(crate) mod verdict;
pub(crate) mod view;
