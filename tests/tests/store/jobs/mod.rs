//! Tests the job protocol on SQLite and on PostgreSQL. These tests are not part of the store
//! contract, because a store does not have to support jobs.

mod ack_and_claim;
mod application_changes;
mod backlog;
mod cancel;
mod claims;
mod durability;
mod locks;
mod per_key;
mod policy;
pub(crate) mod postgres;
mod priorities;
mod reports;
mod take;
mod transactions;
mod unique;
pub(crate) mod worker;
