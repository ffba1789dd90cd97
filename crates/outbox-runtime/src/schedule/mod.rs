//! Cron schedules. Every process that knows a schedule tries to fire each tick, and the database lets one succeed.

mod calendar;
mod definition;
mod expression;
mod scheduler;

pub use calendar::Calendar;
pub use definition::{Missed, Overlap, ScheduleOptions, ValidSchedule};
pub use scheduler::{LATE_THRESHOLD, ScheduleError, Scheduler, schedule_store};
