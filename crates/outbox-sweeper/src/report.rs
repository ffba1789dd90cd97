//! The summary that a sweep returns.

use serde::Serialize;

/// The work done in one or more sweep rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SweepReport {
    /// The number of expired claims that were recovered.
    pub expired_claims: u64,
    /// The number of events that were reset to PENDING because their claim expired.
    pub recovered: u64,
    /// The number of events that became dead letters because their claims expired too often.
    pub failed: u64,
    /// The number of PROCESSING rows that were reset to PENDING because they had no claim.
    pub orphans: u64,
    /// The number of rows deleted because their retention period had ended.
    pub purged: u64,
    /// One message for each error that occurred.
    pub errors: Vec<String>,
}

impl SweepReport {
    /// Adds the counts and errors of `other` to this report.
    pub fn add(&mut self, other: Self) {
        self.expired_claims += other.expired_claims;
        self.recovered += other.recovered;
        self.failed += other.failed;
        self.orphans += other.orphans;
        self.purged += other.purged;
        self.errors.extend(other.errors);
    }
}
