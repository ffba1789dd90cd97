//! The pages that show queues, events and processes, and their filters.

pub(super) mod audit;
pub(super) mod backlog;
pub(super) mod endpoints;
pub(super) mod event;
pub(super) mod failures;
pub(super) mod fields;
pub(super) mod home;
pub(super) mod jobs;
pub(super) mod phases;
pub(super) mod queue;
pub(super) mod relays;
pub(super) mod schedule;
pub(super) mod search;
