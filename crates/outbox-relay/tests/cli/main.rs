//! Runs the `outbox` binary against SQLite, and checks its output and exit codes.

mod bad_input;
mod cancel_running;
mod claim_interval;
mod console;
mod console_actions;
mod console_answers;
mod console_backlog;
mod console_jobs;
mod console_limits;
mod console_proxy;
mod console_queue;
#[cfg(feature = "http")]
mod dead_endpoints;
mod defaults;
mod events;
mod file_sink;
mod files;
mod health;
mod idempotency;
mod init;
mod job_controls;
mod job_errors;
mod jobs;
mod limit_overrides;
mod limits;
mod logs;
#[cfg(feature = "http")]
mod misconfigured;
mod operate;
mod retry;
mod running;
mod sandbox;
mod schedules;
mod sqlite_sources;
mod store_name;
mod store_settings;
mod suggestions;
mod sweeps;
mod terminal;
mod traces;
mod typed_input;
mod undo;
mod vocabulary;
mod width;
mod work;
mod worker_api;
