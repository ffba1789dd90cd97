//! Decides which jobs a claim takes and which it parks, without accessing the database.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use crate::claim::plan::BatchLimits;
use crate::claim::turns::CandidateKind;

/// The maximum number of urgent jobs that wait for a slot without being parked.
pub(super) const MAX_WAITING_JOBS: usize = 100;

/// The number of ready or due jobs from which they count as a backlog.
const MIN_BACKLOG_ROWS: usize = 8;

/// A job that is considered for a claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) seq: i64,
    /// The index of the job's key, or `None` for a job without a key.
    pub(super) key: Option<usize>,
    pub(super) kind: CandidateKind,
    /// The job's priority, or 0 if that is negative.
    pub(super) urgency: i64,
    /// Whether the job is due after an attempt.
    pub(super) is_retry: bool,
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
    /// The number of urgent jobs that wait for a slot without being parked.
    pub(super) waiting_count: u64,
}

/// `candidates` has the parked jobs first, in the order of their keys' turns, and the oldest first within each kind.
pub(super) fn plan(
    mut candidates: Vec<Candidate>,
    keys: &[KeyState],
    max_per_key: u64,
    limits: BatchLimits,
) -> Plan {
    let is_parked = |job: &Candidate| job.kind == CandidateKind::Follower;
    let rank = |job: &Candidate| match job.kind {
        CandidateKind::Due if !limits.urgent_due_rows_go_first() => Reverse(0),
        _ => Reverse(job.urgency),
    };
    let mut plan = Plan::default();
    let (mut peer_counts, mut plain_counts) = (HashMap::new(), [0; 3]);
    for job in &candidates {
        *peer_counts.entry((job.key, job.urgency)).or_insert(0) += 1;
        plain_counts[job.kind as usize] += usize::from(job.urgency == 0);
    }
    let peer_count = |job: &Candidate| peer_counts[&(job.key, job.urgency)];

    // Number the candidates of each key. A new job of a listed key must wait behind the parked ones, unless it has a priority.
    candidates.sort_by_key(|job| (rank(job), job.kind != limits.turn));
    let mut places = vec![0; keys.len()];
    let (mut allowed, mut waiting) = (Vec::new(), Vec::new());
    for job in candidates {
        let Some(key) = job.key else {
            allowed.push((1, job));
            continue;
        };
        let is_behind = keys[key].is_listed && !is_parked(&job) && job.urgency == 0;
        places[key] += u64::from(!is_behind);
        if !is_behind && keys[key].running + places[key] <= max_per_key {
            allowed.push((places[key], job));
        } else if !is_parked(&job) && job.urgency > 0 {
            waiting.push((places[key], job));
        } else if !is_parked(&job) {
            plan.park.push(job);
        }
    }
    waiting.sort_by_key(|&(place_in_key, _)| place_in_key);
    plan.park.extend(waiting.iter().skip(MAX_WAITING_JOBS).map(|&(_, job)| job));
    plan.waiting_count = waiting.len().min(MAX_WAITING_JOBS) as u64;

    // Fill the batch: by priority, and then one job of each kind in turn. The first job always fits, whatever its size.
    let random_order = RandomState::new();
    allowed.sort_by_cached_key(|&(place_in_key, job)| {
        // Urgent jobs are not parked to take turns, so the keys with several go in a random order.
        let key = job.key.filter(|_| rank(&job).0 > 0 && !is_parked(&job) && peer_count(&job) > 1);
        (rank(&job), place_in_key, random_order.hash_one(key))
    });
    let mut kind_counts = [0; 3];
    for (place, job) in &mut allowed {
        kind_counts[job.kind as usize] += 1;
        *place = kind_counts[job.kind as usize];
    }
    allowed.sort_by_key(|(place, job)| (rank(job), *place, job.kind != limits.turn, !is_parked(job)));
    let mut bytes = 0;
    for (rows, (_, job)) in (1..).zip(allowed) {
        bytes += job.bytes;
        if rows == 1 || rows <= limits.rows && bytes <= limits.bytes {
            plan.pick.push(job);
        } else if let Some(key) = job.key.filter(|_| !is_parked(&job) && job.urgency == 0) {
            // Once parked, the job would wait for the turns of all listed keys.
            let stays = keys[key].running + peer_count(&job) <= max_per_key
                && (job.is_retry || plain_counts[job.kind as usize] < MIN_BACKLOG_ROWS);
            plan.park.extend((!stays).then_some(job));
        }
    }
    plan.park.sort_unstable_by_key(|job| job.seq);
    plan
}
