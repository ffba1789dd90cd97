//! Decides which jobs a claim takes and which it parks, as a pure function.

use std::cmp::Reverse;

use crate::claim::plan::BatchLimits;
use crate::claim::turns::CandidateKind;

/// A job that is considered for a claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) seq: i64,
    /// The index of the job's key, or `None` for a job without a key.
    pub(super) key: Option<usize>,
    pub(super) kind: CandidateKind,
    /// The job's priority, or 0 if that is negative or the job is parked.
    pub(super) urgency: i64,
    pub(super) bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyState {
    pub(super) running: u64,
    /// Whether the key has an entry in `outbox_blocked_keys`.
    pub(super) is_listed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) pick: Vec<Candidate>,
    /// Sorted by seq.
    pub(super) park: Vec<Candidate>,
}

/// `candidates` has the parked jobs first, in the order of their keys' turns, and the oldest first within each kind.
pub(super) fn plan(
    mut candidates: Vec<Candidate>,
    keys: &[KeyState],
    max_per_key: u64,
    limits: BatchLimits,
) -> Plan {
    let is_parked = |job: &Candidate| job.kind == CandidateKind::Follower;
    let mut plan = Plan::default();

    // Number the candidates of each key. A new job of a listed key must wait behind the parked ones, unless it has a priority.
    candidates.sort_by_key(|job| Reverse(job.urgency));
    let mut taken = vec![0; keys.len()];
    let mut allowed = Vec::new();
    for job in candidates {
        let Some(key) = job.key else {
            allowed.push((1, job));
            continue;
        };
        let is_behind = keys[key].is_listed && !is_parked(&job) && job.urgency == 0;
        if !is_behind && keys[key].running + taken[key] < max_per_key {
            taken[key] += 1;
            allowed.push((taken[key], job));
        } else if !is_parked(&job) {
            plan.park.push(job);
        }
    }

    // Fill the batch: by priority, and then one job of each kind in turn. The first job always fits, whatever its size.
    allowed.sort_by_key(|&(place_in_key, job)| (Reverse(job.urgency), place_in_key));
    let mut kind_counts = [0; 3];
    for (place, job) in &mut allowed {
        kind_counts[job.kind as usize] += 1;
        *place = kind_counts[job.kind as usize];
    }
    allowed
        .sort_by_key(|(place, job)| (Reverse(job.urgency), *place, job.kind != limits.turn, !is_parked(job)));
    let mut bytes = 0;
    for (rows, (_, job)) in (1..).zip(allowed) {
        bytes += job.bytes;
        if rows == 1 || rows <= limits.rows && bytes <= limits.bytes {
            plan.pick.push(job);
        } else if job.key.is_some() && !is_parked(&job) && job.urgency == 0 {
            plan.park.push(job);
        }
    }
    plan.park.sort_unstable_by_key(|job| job.seq);
    plan
}
