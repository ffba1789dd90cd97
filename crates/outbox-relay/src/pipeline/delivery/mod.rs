//! The path of an event from the database to its sink.
//!
//! [`claim_loop`] claims a batch whenever there is free [`capacity`], and [`deliver`] takes it through these
//! stages:
//!
//! 1. [`prepare`] chooses each event's destination and encodes it as a message.
//! 2. [`send`] passes the messages to the sink.
//! 3. [`classify`] finds the cause of each failure.
//! 4. [`decide`] applies the retry policy.
//! 5. [`settle`] writes the results to the database.
//!
//! While some sends are still in flight, [`publish`] runs the last three stages for the events that have finished.

mod batch;
mod capacity;
pub(super) mod claim_loop;
mod classify;
mod decide;
mod deliver;
pub(super) mod misconfiguration;
mod prepare;
mod probe_search;
mod publish;
mod results;
mod send;
mod settle;
