//! Tests background jobs with real worker processes. The worker program is in `tests/src/bin/job-worker`.

mod leases;
mod limits;
mod once;
mod poison;
