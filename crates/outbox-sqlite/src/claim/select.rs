//! Selects the rows of a claim, for relays and workers alike.
//!
//! In an ordered queue, [`super::scan`] reads the candidates, and [`super::plan`] chooses among them.

use std::sync::PoisonError;
use std::time::Duration;

use outbox_store::{Claimed, Ordering, QueuePolicy};
use rusqlite::{Connection, OptionalExtension, params};

use super::due_search::{DueRow, DueSearch, SearchPositions};
use super::key_search::Hidden;
use super::ordering::StoredOrdering;
use super::plan::{
    BatchLimits, Candidate, MIN_JOB_KEYS, ScanSummary, ScanWindows, SelectedRows, max_window_rows, plan_claim,
};
use super::scan::Scan;
use super::turns::CandidateKind;
use super::{blocks, merge, ordering, per_key, unordered, urgent_jobs};
use crate::error::Error;
use crate::limits::{self, Admission};
use crate::rows;
use crate::watch::outlook::next_due_at;

pub(crate) enum Selection {
    Rows(SelectedRows),
    /// No row can be claimed, for the given reason.
    Nothing(Claimed),
    /// Only the queue's limits prevent a claim. See [`outbox_store::ClaimOutcome::limit_wait`] for the duration.
    Limited(Duration),
}

/// Selects the rows that can be claimed now. The caller must claim them in the same transaction.
///
/// A new kind of work must also be added to [`crate::watch::outlook`], or no claim will run for it.
///
/// `max_per_key` is a job queue's `max_in_flight_per_key`.
pub(crate) fn select(
    conn: &Connection,
    policy: &QueuePolicy,
    mut limits: BatchLimits,
    positions: &SearchPositions,
    max_per_key: Option<u32>,
) -> Result<Selection, Error> {
    let now = rows::now(conn)?;
    let (paused, is_limited, stored_ordering): (bool, bool, StoredOrdering) = conn
        .prepare_cached(include_str!("../sql/claim/queue_state.sql"))?
        .query_row(params![policy.name, now], |row| {
            let (paused, is_limited, is_ordered, unblock_after_rowid, due_at, seq) = row.try_into()?;
            let block_after = Option::zip(due_at, seq);
            Ok((paused, is_limited, StoredOrdering { is_ordered, unblock_after_rowid, block_after }))
        })
        .optional()?
        .unwrap_or_default();
    // A paused queue stays ordered, because ordering may be turned on again before anything is claimed.
    let has_ordering =
        (!paused || policy.ordering == Ordering::Key) && ordering::change(conn, policy, stored_ordering)?;
    if paused {
        return Ok(Selection::Nothing(Claimed::Paused));
    }
    if !has_ordering {
        return Ok(Selection::Nothing(Claimed::Busy));
    }
    conn.prepare_cached(include_str!("../sql/claim/ordered/requeue_inserted.sql"))?
        .execute(params![policy.name, policy.batch])?;
    // Read the clock again, so that the rows that were just requeued are due.
    let now = rows::now(conn)?;
    let admission = is_limited.then(|| limits::admit(conn, &policy.name, limits.rows)).transpose()?;
    limits.rows = match admission {
        None => limits.rows,
        Some(Admission::Rows(admitted)) => admitted,
        // Scan anyway, so that an empty queue is reported as empty.
        Some(Admission::Wait(_)) => 1,
    };
    let is_admitted = !matches!(admission, Some(Admission::Wait(_)));
    let search = DueSearch { conn, queue: &policy.name, now, positions };
    let retries = match policy.ordering {
        // If no other due row can be claimed, retries also take the turn in which they do not go first.
        Ordering::Key if limits.turn == CandidateKind::Due => search.retries(limits.scan_rows)?,
        Ordering::None if limits.retries_go_first => search.retries(limits.rows.div_ceil(2))?,
        _ => Vec::new(),
    };
    let found = match (policy.ordering, max_per_key) {
        (Ordering::Key, _) => {
            let urgent = if limits.is_jobs { urgent_jobs::select(search, limits, &retries)? } else { None };
            urgent.map_or_else(|| select_ordered(search, policy, limits, &retries, is_admitted), Ok)?
        }
        (Ordering::None, None) => unordered::select(search, limits, &retries)?,
        (Ordering::None, Some(max_per_key)) => {
            let found = per_key::select(search, limits, &retries, max_per_key, is_admitted)?;
            SelectedRows {
                picked: found.seqs.into_iter().map(|seq| (seq, false)).collect(),
                ready_range: None,
                claim_again: found.made_progress,
                held: found.has_waiting_jobs || blocks::exist(conn, &policy.name)?,
                more: true,
            }
        }
    };
    if found.picked.is_empty() {
        return empty_result(conn, policy, now, &found).map(Selection::Nothing);
    }
    match admission {
        None => {}
        Some(Admission::Rows(_)) => {
            limits::spend_tokens(conn, &policy.name, found.picked.len() as i64)?;
        }
        Some(Admission::Wait(wait)) => return Ok(Selection::Limited(wait)),
    }
    Ok(Selection::Rows(found))
}

fn empty_result(
    conn: &Connection,
    policy: &QueuePolicy,
    now: i64,
    found: &SelectedRows,
) -> Result<Claimed, Error> {
    if found.claim_again {
        return Ok(Claimed::Busy);
    }
    if found.held {
        return Ok(Claimed::Held);
    }
    let due_at = next_due_at(conn, &policy.name, now)?;
    Ok(Claimed::Empty { next_due: due_at.map(|at| Duration::from_millis(at.abs_diff(now))) })
}

/// `is_admitted` is false if the selected rows will not be claimed.
fn select_ordered(
    DueSearch { conn, now, positions, .. }: DueSearch<'_>,
    policy: &QueuePolicy,
    limits: BatchLimits,
    retries: &[DueRow],
    is_admitted: bool,
) -> Result<SelectedRows, Error> {
    let mut windows = if limits.is_jobs {
        ScanWindows::for_jobs(limits.scan_rows)
    } else {
        let in_claims: u64 = conn
            .prepare_cached(include_str!("../sql/claim/ordered/rows_in_claims.sql"))?
            .query_row([&policy.name], |row| row.get(0))?;
        let first = ScanWindows::first(limits.scan_rows, in_claims);
        if limits.spreads() { first.spread(limits) } else { first }
    };
    let (first_rows, max_rows) = (windows.rows, max_window_rows(limits.scan_rows));
    let mut key_search = positions.hidden_key.lock().unwrap_or_else(PoisonError::into_inner);
    // A slow backlog is parked before other keys arrive, instead of being searched again.
    let parks_early = limits.is_slow() && key_search.would_repeat();
    loop {
        let mut scan = Scan::new(conn, policy, limits, retries, now, windows)?;
        let ready_end = scan.ready_end();
        let mut plan = plan_claim(&scan.candidates, &scan.states, ready_end, limits, windows.parked);
        let is_distant = |row: &&Candidate| {
            row.kind == CandidateKind::Due
                && row.seq > ready_end
                && !scan.is_hold(row)
                && !scan.states[row.key].has_no_order
        };
        let seen = ScanSummary {
            ready: scan.ready,
            due: scan.due,
            distant_due: scan.candidates.iter().filter(is_distant).count() as u64,
            more_followers: scan.more_followers,
            claimable: plan.claimable,
            turn_has_rows: plan.turn_has_rows,
            parkable: (plan.park.len() + plan.backlog.len()) as u64,
        };
        let mut is_searching = false;
        if let Some(larger) = windows.grown(limits, seen) {
            let needs_search = !windows.is_grown && plan.park.is_empty() && !parks_early;
            let hidden = if needs_search {
                scan.find_hidden(&mut key_search, first_rows, max_rows)?
            } else {
                Hidden::Found
            };
            if hidden == Hidden::Found {
                windows = larger;
                continue;
            }
            is_searching = hidden == Hidden::Unknown;
        }
        if windows.is_grown && !limits.spreads() {
            let waiting = scan.candidates.iter().filter(|row| !row.in_flight).count() as u64;
            key_search.record_scan(scan.ready, waiting - plan.claimable, plan.pick.len() as u64);
        }
        // With keys in random order, one of them is sometimes just beyond the first window. That justifies parking only
        // if it lasts.
        let parks_backlog = windows.is_grown
            && !plan.backlog.is_empty()
            && (parks_early
                || key_search.is_overdue()
                || scan.find_hidden(&mut key_search.clone(), 2 * first_rows, windows.rows)? == Hidden::Found);
        if limits.is_jobs {
            let seqs: Vec<_> = plan.pick.iter().map(|&index| scan.candidates[index].seq).collect();
            plan.pick.truncate(merge::startable_count(conn, &seqs)?);
        }
        scan.park(&plan.park)?;
        let backlog = if parks_backlog { &plan.backlog[..] } else { &[] };
        scan.park(&backlog[..backlog.len().min(windows.parked as usize)])?;
        if limits.is_jobs
            && is_admitted
            && plan.claimable < limits.rows.max(MIN_JOB_KEYS)
            && scan.ready.max(scan.due) >= limits.scan_rows
        {
            scan.park_later_jobs(&plan.pick, &plan.park, ready_end)?;
        }
        if seen.distant_due > 0 && scan.due >= windows.rows {
            scan.make_distant_rows_ready()?;
        }
        let rows = || plan.pick.iter().map(|&index| &scan.candidates[index]);
        let ready = || rows().filter(|row| row.kind == CandidateKind::Ready).map(|row| row.seq);
        let in_flight = plan.in_flight || scan.walked_any;
        return Ok(SelectedRows {
            picked: rows().map(|row| (row.seq, scan.is_hold(row))).collect(),
            ready_range: ready().min().zip(ready().max()),
            // Parking rows or updating blocked keys lets the next scan skip them. That scan may then reach
            // claimable rows that were beyond this scan's limits.
            claim_again: !plan.park.is_empty() || !backlog.is_empty() || scan.cleared || is_searching,
            held: in_flight,
            more: scan.ready.max(scan.due) >= windows.rows
                || scan.more_followers
                || plan.claimable > plan.pick.len() as u64,
        });
    }
}
