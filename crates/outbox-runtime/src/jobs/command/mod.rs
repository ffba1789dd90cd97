//! The executor of `outbox work`, which runs a command for each job.

mod capture;
mod cause;
#[cfg(test)]
mod cause_tests;
mod executor;
mod kill_on_close;
mod outage;
mod process_table;
mod program;
mod secrets;
mod session;
mod system;

pub use executor::CommandExecutor;
pub use outage::ProgramFailure;
pub use program::Program;
pub use secrets::Secrets;
