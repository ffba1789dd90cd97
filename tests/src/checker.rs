//! Detects lost, unexpected, duplicated and reordered events.
//!
//! Like Jepsen's `total-queue` checker, it compares the multisets of attempted, committed and delivered
//! events. It also checks the order of first deliveries within each key.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

/// The outcome of a transaction, as observed by its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The database confirmed the commit.
    Committed,
    /// The transaction was rolled back.
    RolledBack,
    /// The writer received an error instead of a confirmation, so the transaction may or may not have
    /// committed.
    Unknown,
}

/// One insert that a writer attempted.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub id: Uuid,
    pub key: String,
    /// The position among the inserts with the same key. Writes to a key are serialised, so this is commit
    /// order.
    pub position: u64,
    pub outcome: Outcome,
}

/// The result of comparing inserts with deliveries.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub committed: usize,
    pub delivered: usize,
    pub lost: Vec<Uuid>,
    pub unexpected: Vec<Uuid>,
    pub duplicates: usize,
    /// Out-of-order deliveries: the key, the event that arrived late, and the event that overtook it.
    pub inversions: Vec<(String, Uuid, Uuid)>,
}

impl Report {
    pub fn assert_clean(&self) {
        let head = |ids: &[Uuid]| ids.iter().take(5).copied().collect::<Vec<_>>();
        assert!(self.lost.is_empty(), "lost {}: {:?}", self.lost.len(), head(&self.lost));
        assert!(
            self.unexpected.is_empty(),
            "unexpected {}: {:?}",
            self.unexpected.len(),
            head(&self.unexpected)
        );
        assert!(
            self.inversions.is_empty(),
            "{} inversions, first {:?}",
            self.inversions.len(),
            self.inversions.first()
        );
    }
}

/// Compares the attempted inserts with `deliveries`, which must be in arrival order.
pub fn check(attempts: &[Attempt], deliveries: &[Uuid]) -> Report {
    let by_id: HashMap<Uuid, &Attempt> = attempts.iter().map(|attempt| (attempt.id, attempt)).collect();
    let mut report = Report {
        committed: attempts.iter().filter(|attempt| attempt.outcome == Outcome::Committed).count(),
        ..Report::default()
    };
    let mut seen = HashSet::new();
    let mut newest: HashMap<&str, &Attempt> = HashMap::new();
    for id in deliveries {
        let Some(attempt) = by_id.get(id).filter(|attempt| attempt.outcome != Outcome::RolledBack) else {
            report.unexpected.push(*id);
            continue;
        };
        if !seen.insert(*id) {
            report.duplicates += 1;
            continue;
        }
        report.delivered += 1;
        let last = newest.entry(&attempt.key).or_insert(attempt);
        if attempt.position < last.position {
            report.inversions.push((attempt.key.clone(), attempt.id, last.id));
        } else {
            *last = attempt;
        }
    }
    report.lost = attempts
        .iter()
        .filter(|attempt| attempt.outcome == Outcome::Committed && !seen.contains(&attempt.id))
        .map(|attempt| attempt.id)
        .collect();
    report
}

#[test]
fn detects_lost_unexpected_duplicated_and_reordered_events() {
    let attempt = |position, outcome| Attempt { id: Uuid::now_v7(), key: "a".into(), position, outcome };
    let all = [
        attempt(0, Outcome::Committed),
        attempt(1, Outcome::Committed),
        attempt(2, Outcome::RolledBack),
        attempt(3, Outcome::Committed),
        attempt(4, Outcome::Unknown),
    ];
    let unknown_id = Uuid::now_v7();
    let report = check(&all, &[all[1].id, all[0].id, all[1].id, all[2].id, unknown_id]);
    assert_eq!(report.lost, [all[3].id], "an unconfirmed commit must not count as lost");
    assert_eq!(report.unexpected, [all[2].id, unknown_id]);
    assert_eq!((report.duplicates, report.delivered, report.committed), (1, 2, 3));
    assert_eq!(report.inversions, [("a".to_owned(), all[0].id, all[1].id)]);
    check(&all[..2], &[all[0].id, all[1].id]).assert_clean();
}
