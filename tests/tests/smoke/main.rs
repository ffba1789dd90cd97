//! The tests that `scripts/test` runs in a new clone. They need only the relay and PostgreSQL, and compile quickly.

mod contract;
mod crashes;
mod quickstart;
