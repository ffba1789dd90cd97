//! Tests what only a PostgreSQL source has, and the faults that `scripts/test --long` repeats on other versions of the server.

mod commands;
mod faults;
mod privileges;
mod released;
mod stalls;
