//! What every relay and worker process does besides its work: pacing its claims, and writing heartbeats, metrics and logs.

pub mod claim_pacing;
pub mod database_errors;
mod database_file;
mod gauges;
mod heartbeat;
pub mod open_files;
pub mod output;
mod queue_labels;
mod running_time;
pub mod schema;
mod stall_gauges;
mod worker_loops;

pub use database_file::database_replaced;
pub use gauges::{Gauges, POLL_INTERVAL, Polled, store_up};
pub use heartbeat::{HEARTBEAT_INTERVAL, HeartbeatWriter};
pub use queue_labels::{REMOVED, without_removed_series};
pub use running_time::timeout_while_running;
pub(crate) use worker_loops::{WorkerProcess, run_worker_loops};
