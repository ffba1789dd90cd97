//! What every relay and worker process does besides its work: pacing its claims and reporting its status.

pub mod claim_pacing;
pub mod database_errors;
mod database_file;
pub(crate) mod log_limit;
pub mod rejected_tokens;
mod running_time;
pub mod status;

pub use database_file::database_replaced;
pub use running_time::timeout_while_running;
