//! Runs worker processes under random faults and under contention. The worker program is in `tests/src/bin/job-worker`.

mod contention;
mod ledger;
mod operator;
mod overlaps;
mod renewal;
mod scenario;
mod soak;
mod system;
