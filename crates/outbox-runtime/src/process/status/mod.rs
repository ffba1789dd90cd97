//! Tells operators what a relay or worker process is doing, through heartbeats and metrics.

mod activity;
mod gauges;
mod heartbeat;
mod histogram;
mod job_metrics;
mod jobs_report;
mod observations;
mod publish;
mod queue_labels;
mod relay_view;
mod report;
mod schedule_view;
mod stall_gauges;
pub mod stalls;

pub use activity::Activity;
pub use gauges::{Gauges, POLL_INTERVAL, Polled, store_up};
pub use heartbeat::{HEARTBEAT_INTERVAL, HeartbeatWriter};
pub use histogram::DurationHistogram;
pub use jobs_report::{JobsReport, TypeReport, WORKERS_SINK};
pub use observations::{EndpointSummary, Observations};
pub(crate) use publish::publish;
pub use queue_labels::{REMOVED, without_removed_series};
pub use relay_view::{RelayState, RelayView};
pub(crate) use report::{Consumer, consumer};
pub use report::{DatabaseErrorReport, MINUTES, Minute, QueueReport, RelayReport, SinkReport};
pub use schedule_view::{ScheduleProcess, ScheduleState, ScheduleView};
