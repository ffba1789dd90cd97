//! Selects the urgent jobs of an ordered queue: those without a key that have a priority above 0.

use std::collections::HashSet;

use outbox_schema::KEYLESS_JOB_TYPE;
use rusqlite::params;

use super::blocks;
use super::due_search::{DueRow, DueSearch, UrgentRows};
use super::plan::{BatchLimits, SelectedRows, UnorderedCandidate, pick_unordered};
use super::unordered::unordered_candidate;
use crate::error::Error;
use crate::rows;

/// Returns a batch of only urgent jobs, or `None` if none can start. In their turn, the urgent ones among `retries` go
/// before the other jobs of their priority.
pub(super) fn select(
    search: DueSearch<'_>,
    limits: BatchLimits,
    retries: &[DueRow],
) -> Result<Option<SelectedRows>, Error> {
    let DueSearch { conn, queue, .. } = search;
    let ready = include_str!("../sql/claim/ordered/urgent_jobs.sql");
    let mut found = rows::query_all(conn, ready, params![queue, limits.rows], |row| {
        Ok(unordered_candidate(row, false)?)
    })?;
    // Due ones get the turn of retries, and that of followers if no key is unblocked. Failing jobs therefore starve no
    // other kind.
    if limits.urgent_due_rows_go_first() && (limits.retries_go_first || !blocks::any_released(conn, queue)?) {
        let mut keys = HashSet::new();
        let is_urgent =
            |job: &&DueRow| job.priority > 0 && job.key.aggregate_type.0 == KEYLESS_JOB_TYPE.as_bytes();
        for job in
            retries.iter().filter(is_urgent).chain(&search.urgent(UrgentRows::KeylessJobs, limits.rows)?)
        {
            // The lease of a due job blocks its aggregate id, which plain SQL may have given to several jobs.
            let block = blocks::read_one(conn, queue, &job.key)?;
            if block.is_none_or(|block| !block.released && job.seq <= block.hold_after)
                && !blocks::has_running_job(conn, queue, &job.key)?
                && keys.insert(job.key.aggregate_id.0.clone())
            {
                found.push(UnorderedCandidate::from(job));
            }
        }
    }
    Ok((!found.is_empty()).then(|| SelectedRows {
        picked: pick_unordered(found, limits).into_iter().map(|seq| (seq, false)).collect(),
        ready_range: None,
        claim_again: false,
        held: false,
        more: true,
    }))
}
