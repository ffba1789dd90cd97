//! Snapshots of the queues, processes, jobs, schedules and dead letters.

pub mod backlog;
pub mod backlog_text;
pub mod configured;
pub mod dead_letters;
pub(crate) mod error_text;
mod examples;
pub mod groups;
pub mod job_json;
pub mod job_queue;
pub mod job_tables;
pub mod list;
pub(crate) mod rejected_types;
pub mod schedule_list;
pub mod schedule_runs;
pub mod tenants;
pub mod view;
