//! Tests the feature `mysql` of `outbox-schema` and `processed-events`.

#[path = "../../../store/processed/batches.rs"]
mod batches;
mod client;
mod consumer;
#[path = "../../../store/processed/contract.rs"]
mod contract;
mod delivery;
mod producer;
