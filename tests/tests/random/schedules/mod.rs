//! Runs cron schedules while processes are killed and definitions change at random.

mod failover;
mod random_changes;
