//! Tests the feature `mysql` of `outbox-schema`, `outbox-testing` and `processed-events`.

#[path = "../../store/processed/batches.rs"]
mod batches;
mod client;
mod consumer;
#[path = "../../store/processed/contract.rs"]
mod contract;
mod delivery;
mod producer;
#[path = "../../store/testing_round_trip.rs"]
mod testing_round_trip;
