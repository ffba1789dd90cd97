//! Describes what a relay or worker process is doing, in the form in which its heartbeat stores it.

mod activity;
mod backlog_history;
mod backlog_trend;
mod heartbeat_json;
mod histogram;
mod job_metrics;
mod jobs_report;
mod observations;
pub mod rejected_tokens;
mod relay_view;
mod schedule_view;
mod source;
mod unsettled_count;

pub use activity::Activity;
pub use backlog_history::{BacklogHistory, MINUTES};
pub(crate) use backlog_trend::COUNT_INTERVAL_FACTOR;
pub use backlog_trend::{BacklogTrend, MIN_BACKLOG_AGE};
pub(crate) use heartbeat_json::Consumer;
pub use heartbeat_json::{ClientWorker, DatabaseErrorReport, Minute, QueueReport, RelayReport, SinkReport};
pub use histogram::DurationHistogram;
pub use jobs_report::{JobsReport, TypeReport, WORKERS_SINK, WorkerRuns};
pub use observations::{EndpointSummary, Observations};
pub(crate) use observations::{FirstRow, PendingRows};
pub use relay_view::{RelayState, RelayView};
pub use schedule_view::{ScheduleProcess, ScheduleState, ScheduleView};
pub(crate) use source::{MAX_IDLE_TIME, MAX_LISTED_TENANTS};
pub use source::{SourceReport, SourceStatus};
pub use unsettled_count::UnsettledCount;
