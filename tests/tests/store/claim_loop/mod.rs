//! Tests the relay's claim loop without its fallback poll, which would hide a lost wake-up.

mod claim_counts;
mod fixture;
mod interval;
mod observed_store;
mod wake_ups;
