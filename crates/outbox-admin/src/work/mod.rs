//! What `outbox work` checks and prepares before it runs commands.

pub mod secrets;
pub mod warnings;
