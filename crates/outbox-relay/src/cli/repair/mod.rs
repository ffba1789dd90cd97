//! The commands that change events and queues.

pub(super) mod action_run;
pub(super) mod actions;
pub(super) mod advance_seq;
pub(super) mod change;
pub(super) mod change_args;
pub(super) mod forget;
pub(super) mod limit;
pub(super) mod queues;
pub(super) mod replay;
pub(super) mod sweep;
