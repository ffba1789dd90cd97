//! The commands that show queues, events and processes.

pub(super) mod backlog;
pub(super) mod endpoint_list;
pub(super) mod events;
pub(super) mod failed;
pub(super) mod jobs;
pub(super) mod payload;
pub(super) mod relays;
pub(super) mod schedules;
pub(super) mod status;
pub(super) mod why;
