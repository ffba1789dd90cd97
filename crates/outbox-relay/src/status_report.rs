//! The status that each heartbeat stores for the CLI and the web console. Worker processes write it too, so
//! `outbox-worker` defines the types.

pub(crate) use outbox_worker::internal::status::*;
