//! Tells operators what a relay or worker process is doing, through heartbeats and metrics.

mod activity;
mod gauges;
mod heartbeat;
mod histogram;
mod job_metrics;
mod jobs_report;
mod publish;
mod queue_labels;
mod report;

pub use activity::Activity;
pub use gauges::{Gauges, POLL_INTERVAL, REMOVED, store_up, without_removed_series};
pub use heartbeat::{HEARTBEAT_INTERVAL, HeartbeatWriter};
pub use histogram::DurationHistogram;
pub use jobs_report::{JobsReport, TypeReport, WORKERS_SINK};
pub(crate) use publish::publish;
pub(crate) use report::{Consumer, consumer};
pub use report::{DatabaseErrorReport, MINUTES, Minute, QueueReport, RelayReport, SinkReport};
