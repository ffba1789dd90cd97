//! The executor of `outbox work`, which runs a command for each job.

mod capture;
mod executor;
mod outage;
mod output;
mod process_table;
mod program;
mod session;
mod system;

pub use executor::CommandExecutor;
pub use outage::ProgramFailure;
pub use program::Program;
