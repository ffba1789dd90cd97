//! Sends the messages of a batch in order, as requests or over pooled connections.

pub(crate) mod batch;
pub(crate) mod pool;
mod reconnect;
pub(crate) mod requests;
