//! Tests the claim loops of events and jobs without their fallback poll, which would hide a lost wake-up.

mod claim_counts;
mod fixture;
mod interval;
mod jobs;
mod observed_store;
mod policy_reads;
mod wake_ups;
