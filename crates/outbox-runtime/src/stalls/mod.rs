//! Finds work that is outstanding but does not finish, without asking why.
//!
//! The gauges export this result, and `outbox-admin` explains it. `crates/outbox-runtime/src/stalls/README.md` lists the evidence.

mod counts;
mod endpoints;
mod lines;
mod progress;
mod rules;
#[cfg(test)]
mod rules_tests;
mod source;
mod survey;
mod tables;

pub use endpoints::EndpointProgress;
pub use lines::{LineProgress, MAX_COUNTED_DELIVERIES};
pub use progress::{AlertLimits, QueueProgress};
pub use rules::{Stall, Symptom};
pub use source::{OwnSource, ReadProgress, SourceProgress, SourceStall};
pub use survey::{Caller, Subjects, Survey};
pub use tables::TableCheck;
