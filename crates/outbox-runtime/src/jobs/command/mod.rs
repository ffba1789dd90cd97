//! The executor of `outbox work`, which runs a command for each job.

mod capture;
mod executor;
mod group;
mod output;
mod program;

pub use executor::CommandExecutor;
pub use program::Program;
