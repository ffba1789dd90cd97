//! Searches for new faults with random loads, settings and failures. `scripts/test --random` runs these tests with a
//! fresh seed. Add a fixed test to the gate for each fault that they find.

mod faults;
mod jobs;
mod memory;
mod protocol;
mod repairs;
mod schedules;
mod sources;
mod stalls;
mod tenants;
