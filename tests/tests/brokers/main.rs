//! Tests each sink with its broker, and the examples that consume from one. `scripts/test brokers` runs these tests.

mod debezium_warnings;
mod orders;
mod platform;
mod sinks;
