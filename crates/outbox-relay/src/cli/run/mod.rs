//! The commands that run a relay, a worker or the console, and the one that enqueues.

pub(super) mod console;
pub(super) mod engine;
pub(super) mod enqueue;
pub(super) mod health_server;
pub(super) mod outage;
pub(super) mod relay;
pub(super) mod source;
pub(super) mod work;
