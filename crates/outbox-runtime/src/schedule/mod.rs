//! Cron schedules. Every process that knows a schedule tries to fire each tick, and the database lets one succeed.

mod calendar;
pub mod control;
mod definition;
mod early_retry;
mod entry;
mod expression;
mod firing;
mod peers;
mod removal;
mod scheduler;
mod stored;
mod tick_set;

pub use calendar::Calendar;
pub use definition::{Missed, Overlap, ScheduleOptions, ScheduleSummary, ValidSchedule};
pub use firing::LATE_THRESHOLD;
pub use removal::Source;
pub use scheduler::{ScheduleError, Scheduler};
pub use stored::{MAX_DEPLOYMENT_OVERLAP, Snapshot, State, StoredSchedule};
pub use tick_set::TickSet;
