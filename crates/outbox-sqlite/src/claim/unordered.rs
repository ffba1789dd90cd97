//! Selects the rows of an unordered queue that has no limit per key.

use std::collections::HashSet;

use rusqlite::{Row, ToSql, params};

use super::due_search::{DueRow, DueSearch, UrgentRows};
use super::plan::{BatchLimits, SelectedRows, UnorderedCandidate, pick_unordered};
use super::turns::CandidateKind;
use super::{blocks, merge};
use crate::error::Error;
use crate::rows;

pub(super) fn select(
    search: DueSearch<'_>,
    limits: BatchLimits,
    retries: &[DueRow],
) -> Result<SelectedRows, Error> {
    let DueSearch { conn, queue, now, .. } = search;
    let mut deleted_blocks = 0;
    if blocks::exist(conn, queue)? {
        conn.prepare_cached(include_str!("../sql/claim/unordered/unordered_unpark.sql"))?
            .execute(params![queue, limits.rows, now])?;
        deleted_blocks = conn
            .prepare_cached(include_str!("../sql/claim/unordered/unordered_unblock.sql"))?
            .execute([queue])?;
    }
    // One row more than fits shows whether more can be claimed.
    let read = |statement, params: &[&dyn ToSql], is_due| {
        let mut statement = conn.prepare_cached(statement)?;
        let rows = statement.query_map(params, |row| unordered_candidate(row, is_due))?;
        rows.collect::<Result<Vec<_>, _>>()
    };
    let mut found = read(
        include_str!("../sql/claim/unordered/unordered_urgent.sql"),
        params![queue, limits.rows],
        false,
    )?;
    let mut ready_seqs: HashSet<i64> = found.iter().map(|row| row.seq).collect();
    let ready = read(
        include_str!("../sql/claim/unordered/unordered_ready.sql"),
        params![queue, limits.rows + 1],
        false,
    )?;
    found.extend(ready.into_iter().filter(|row| ready_seqs.insert(row.seq)));
    let mut due = read(
        include_str!("../sql/claim/unordered/unordered_due.sql"),
        params![queue, limits.rows + 1, now],
        true,
    )?;
    let is_searching = !due.is_empty() && limits.urgent_due_rows_go_first();
    let urgent = if is_searching { search.urgent(UrgentRows::All, limits.rows)? } else { Vec::new() };
    due.splice(..0, retries.iter().chain(&urgent).map(UnorderedCandidate::from));
    let mut due_seqs = HashSet::new();
    due.retain(|row| due_seqs.insert(row.seq));
    let claimable = found.len() + due.len();
    // New and due rows each get half of the batch. The kind whose turn it is gets the larger half. Urgent rows
    // come first, and are not limited to that half.
    let new_share = (limits.rows + u64::from(limits.turn == CandidateKind::Ready)) / 2;
    due.truncate((limits.rows - new_share.min(found.len() as u64)) as usize + urgent.len());
    let urgent_count = found.partition_point(|row| row.priority > 0);
    found.truncate((limits.rows as usize).saturating_sub(due.len()).max(urgent_count));
    found.append(&mut due);
    let mut picked = pick_unordered(found, limits);
    if limits.is_jobs {
        picked.truncate(merge::startable_count(conn, &picked)?);
    }
    let ready = || picked.iter().copied().filter(|seq| ready_seqs.contains(seq));
    let held = picked.is_empty()
        && conn
            .prepare_cached(
                "SELECT EXISTS (SELECT 1 FROM outbox_claims WHERE queue = ?1 AND job_id IS NULL)",
            )?
            .query_row([queue], |row| row.get(0))?;
    Ok(SelectedRows {
        ready_range: ready().min().zip(ready().max()),
        picked: picked.iter().map(|&seq| (seq, false)).collect(),
        claim_again: deleted_blocks > 0,
        held,
        more: claimable > picked.len(),
    })
}

pub(super) fn unordered_candidate(row: &Row<'_>, is_due: bool) -> rusqlite::Result<UnorderedCandidate> {
    Ok(UnorderedCandidate {
        seq: row.get(0)?,
        priority: row.get(1)?,
        is_due,
        lost_count: rows::count(row.get(2)?),
        bytes: row.get(3)?,
    })
}
