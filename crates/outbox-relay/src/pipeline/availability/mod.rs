//! Tracks the availability of sinks and their destinations, using circuit breakers and probes.

pub(super) mod bound_sink;
pub(super) mod breaker;
pub(super) mod destination_breaker;
pub(super) mod operator_retry;
mod send_latency;
mod sink_probe;
