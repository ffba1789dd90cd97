//! The HTTP server behind every listener: health and metrics, the web console and the worker API.
//!
//! A client cannot hold a connection forever, and no listener can use up the process's file descriptors. A full listener
//! closes its longest-idle connection to admit a new one, so idle connections never keep a health check out.

mod accept;
mod bind;
pub mod body;
mod claim_slots;
mod connection;
mod limits;
#[cfg(test)]
mod tests;

pub use accept::serve;
pub use bind::bind;
pub use claim_slots::ClaimSlots;
pub use limits::Limits;
