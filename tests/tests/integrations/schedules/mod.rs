//! Tests cron schedules over weeks of the database's time, which libfaketime controls.

mod edits;
mod failed_runs;
