//! Proposes, reviews and diagnoses the mapping of an application's own table to the outbox.

mod diagnosis;
mod options;
mod presets;
mod proposal;
mod review;
mod sql;
mod statuses;

pub use diagnosis::{MISSED_ROWS, forwarded_rows, is_broken};
pub(crate) use diagnosis::{TableState, confirm_broken, diagnose};
pub use options::MappingOptions;
pub use presets::Preset;
pub use proposal::Proposal;
pub use review::Review;
pub use statuses::{Census, StatusCount, Treatment};
