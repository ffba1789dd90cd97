//! The path of an event from the database to its sink.
//!
//! [`claim_loop`] claims a batch, and [`deliver`] takes it through four stages:
//!
//! 1. [`prepare`] chooses each event's destination and encodes it as a message.
//! 2. [`publish`] sends the messages and classifies any failures.
//! 3. [`decide`] applies the retry policy.
//! 4. [`settle`] writes the results to the database.

mod batch;
pub(super) mod claim_loop;
mod decide;
mod deliver;
mod encode;
mod prepare;
mod publish;
mod settle;
mod split;
