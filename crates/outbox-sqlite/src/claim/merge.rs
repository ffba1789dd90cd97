//! Merges the waiting duplicates of unique jobs into the jobs that are about to start.
//!
//! Only jobs that have never started take part, and those have no `last_error`.

use outbox_store::{Published, QueuePolicy};
use rusqlite::{Connection, params};
use serde_json::Value;

use crate::error::Error;
use crate::write_budget::WriteBudget;
use crate::{limits, rows};

/// The most duplicates that one claim merges. Those that remain are merged by their own first job.
const MAX_MERGED_ROWS: u64 = 500;

/// Returns how many of the selected jobs can start before one whose duplicates exceed what is left of the claim's budget. That
/// job would have to run again for its remaining duplicates, so it is left to the next claim.
pub(crate) fn startable_count(conn: &Connection, seqs: &[i64]) -> Result<usize, Error> {
    let mut budget = WriteBudget::new(MAX_MERGED_ROWS);
    for (index, (seq, _)) in unique_jobs(conn, seqs)?.into_iter().enumerate() {
        let (_, is_complete) = find_duplicates(conn, seq, &mut budget)?;
        if !is_complete && index > 0 {
            return Ok(seqs.iter().take_while(|&&other| other != seq).count().max(1));
        }
    }
    Ok(seqs.len())
}

/// Completes the duplicates of the unique jobs in `seqs`, and removes them from `seqs`.
pub(crate) fn merge_duplicates(
    conn: &Connection,
    queue: &QueuePolicy,
    seqs: &mut Vec<i64>,
) -> Result<(), Error> {
    let selected_count = seqs.len();
    let mut budget = WriteBudget::new(MAX_MERGED_ROWS);
    for (seq, id) in unique_jobs(conn, seqs)? {
        let (duplicates, _) = find_duplicates(conn, seq, &mut budget)?;
        if duplicates.is_empty() {
            continue;
        }
        match queue.published {
            Published::Keep => conn
                .prepare_cached(include_str!("../sql/claim/jobs/unique_merge.sql"))?
                .execute(params![json_array(&duplicates), id])?,
            Published::Delete => conn
                .prepare_cached("DELETE FROM outbox_tasks WHERE seq IN (SELECT value FROM json_each(?1))")?
                .execute([json_array(&duplicates)])?,
        };
        // A claim of an unordered queue can select several duplicates.
        seqs.retain(|seq| duplicates.binary_search(seq).is_err());
    }
    if seqs.len() < selected_count {
        limits::spend_tokens(conn, &queue.name, seqs.len() as i64 - selected_count as i64)?;
    }
    Ok(())
}

fn unique_jobs(conn: &Connection, seqs: &[i64]) -> Result<Vec<(i64, String)>, Error> {
    rows::query_all(conn, include_str!("../sql/claim/jobs/unique_jobs.sql"), [json_array(seqs)], |row| {
        Ok((row.get(0)?, rows::text(row, 1)?))
    })
}

/// Returns the job's duplicates that fit the budget, and whether those are all.
fn find_duplicates(conn: &Connection, seq: i64, budget: &mut WriteBudget) -> Result<(Vec<i64>, bool), Error> {
    let params = params![seq, budget.rows_left() + 1];
    let found: Vec<(i64, u64)> =
        rows::query_all(conn, include_str!("../sql/claim/jobs/unique_duplicates.sql"), params, |row| {
            Ok((row.get(0)?, row.get(1)?))
        })?;
    let duplicates: Vec<_> =
        found.iter().take_while(|&&(_, bytes)| budget.spend(bytes)).map(|&(seq, _)| seq).collect();
    let is_complete = duplicates.len() == found.len();
    Ok((duplicates, is_complete))
}

fn json_array(seqs: &[i64]) -> String {
    Value::from(seqs).to_string()
}
