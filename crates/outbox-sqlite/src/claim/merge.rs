//! Merges the waiting duplicates of unique jobs into the jobs that are about to start.
//!
//! Only jobs that have never started are merged, and those have no `last_error`. The job takes the payload of the newest
//! duplicate with which the claim stays within its byte limit, and newer duplicates run later. Earlier rows that keep waiting
//! take that payload too, because they would otherwise undo this run.

use outbox_store::{Published, QueuePolicy};
use rusqlite::{Connection, Row, params};
use serde_json::Value;

use crate::error::Error;
use crate::write_budget::WriteBudget;
use crate::{limits, rows};

/// The most duplicates that one claim merges. Those that remain are merged by their own first job.
const MAX_MERGED_ROWS: u64 = 500;

/// The rows that each job may merge or update after the claim has used up its budget.
const MIN_ROWS_PER_JOB: u64 = 10;

/// A row that requests a unique job.
struct Request {
    seq: i64,
    id: String,
    bytes: u64,
    /// Whether it may be merged into the job that starts.
    is_duplicate: bool,
}

impl Request {
    fn read(row: &Row<'_>) -> Result<Self, Error> {
        Ok(Self {
            seq: row.get("seq")?,
            id: row.get("id")?,
            bytes: row.get("bytes")?,
            is_duplicate: row.get("is_duplicate")?,
        })
    }
}

/// Returns how many of the selected jobs can start before one whose duplicates exceed what is left of the claim's budget. That
/// job would have to run again for its remaining duplicates, so it is left to the next claim.
pub(crate) fn startable_count(conn: &Connection, seqs: &[i64]) -> Result<usize, Error> {
    let mut budget = WriteBudget::new(MAX_MERGED_ROWS);
    for (index, job) in unique_jobs(conn, seqs)?.into_iter().enumerate() {
        let (_, is_complete) = find_waiting(conn, &job, &mut budget)?;
        if !is_complete && index > 0 {
            return Ok(seqs.iter().take_while(|&&other| other != job.seq).count().max(1));
        }
    }
    Ok(seqs.len())
}

/// Merges the duplicates of the unique jobs in `seqs`, and removes them from `seqs`.
pub(crate) fn merge_duplicates(
    conn: &Connection,
    queue: &QueuePolicy,
    seqs: &mut Vec<i64>,
) -> Result<(), Error> {
    let (jobs, selected_count) = (unique_jobs(conn, seqs)?, seqs.len());
    if jobs.is_empty() {
        return Ok(());
    }
    let selected_bytes: u64 = conn
        .prepare_cached(include_str!("../sql/claim/jobs/payload_bytes.sql"))?
        .query_row([json_array(seqs)], |row| row.get(0))?;
    let mut bytes_left = queue.batch_bytes.saturating_sub(selected_bytes);
    let mut budget = WriteBudget::new(MAX_MERGED_ROWS);
    for job in jobs {
        if budget.rows_left() < MIN_ROWS_PER_JOB {
            budget = WriteBudget::new(MIN_ROWS_PER_JOB);
        }
        let (waiting, _) = find_waiting(conn, &job, &mut budget)?;
        let (mut duplicates, mut others): (Vec<_>, Vec<_>) = waiting.iter().partition(|row| row.is_duplicate);
        // A claim of an unordered queue can select several rows of a key.
        let selected: Vec<_> = duplicates.iter().filter(|row| seqs.contains(&row.seq)).collect();
        let room = bytes_left + job.bytes + selected.iter().map(|row| row.bytes).sum::<u64>();
        let is_only_job = selected.len() + 1 == seqs.len();
        let newest = duplicates.iter().rfind(|row| row.seq > job.seq && (row.bytes <= room || is_only_job));
        let newest = newest.copied().unwrap_or(&job);
        bytes_left = room.saturating_sub(newest.bytes);
        duplicates.retain(|row| row.seq <= newest.seq);
        others.retain(|row| row.seq < newest.seq && !seqs.contains(&row.seq));

        for row in others {
            if take_payload(conn, row, newest)? {
                share_source_records(conn, row, newest)?;
            }
        }
        if !duplicates.is_empty() {
            take_payload(conn, &job, newest)?;
            complete(conn, queue, &job, &duplicates)?;
            seqs.retain(|seq| duplicates.binary_search_by_key(seq, |row| row.seq).is_err());
        }
    }
    if seqs.len() < selected_count {
        limits::spend_tokens(conn, &queue.name, seqs.len() as i64 - selected_count as i64)?;
    }
    Ok(())
}

/// Returns whether `row` had another payload.
fn take_payload(conn: &Connection, row: &Request, newest: &Request) -> Result<bool, Error> {
    let mut update = conn.prepare_cached(include_str!("../sql/claim/jobs/unique_take_payload.sql"))?;
    Ok(update.execute([row.seq, newest.seq])? > 0)
}

/// Makes a source keep `request` for as long as `row` stands in for it.
fn share_source_records(conn: &Connection, row: &Request, request: &Request) -> Result<(), Error> {
    let mut insert = conn.prepare_cached(include_str!("../sql/routing/copy_record.sql"))?;
    insert.execute(params![row.id, request.id, false])?;
    Ok(())
}

fn complete(
    conn: &Connection,
    queue: &QueuePolicy,
    job: &Request,
    duplicates: &[&Request],
) -> Result<(), Error> {
    for duplicate in duplicates {
        share_source_records(conn, job, duplicate)?;
    }
    let seqs = json_array(&Vec::from_iter(duplicates.iter().map(|row| row.seq)));
    match queue.published {
        Published::Keep => conn
            .prepare_cached(include_str!("../sql/claim/jobs/unique_merge.sql"))?
            .execute(params![seqs, job.id])?,
        Published::Delete => conn
            .prepare_cached("DELETE FROM outbox_tasks WHERE seq IN (SELECT value FROM json_each(?1))")?
            .execute([seqs])?,
    };
    Ok(())
}

fn unique_jobs(conn: &Connection, seqs: &[i64]) -> Result<Vec<Request>, Error> {
    rows::query_all(
        conn,
        include_str!("../sql/claim/jobs/unique_jobs.sql"),
        [json_array(seqs)],
        Request::read,
    )
}

/// Returns the other waiting rows of the job's key that fit the budget, and whether those are all.
fn find_waiting(
    conn: &Connection,
    job: &Request,
    budget: &mut WriteBudget,
) -> Result<(Vec<Request>, bool), Error> {
    let params = params![job.seq, budget.rows_left() + 1, rows::now(conn)?];
    let found =
        rows::query_all(conn, include_str!("../sql/claim/jobs/unique_waiting.sql"), params, Request::read)?;
    let found_count = found.len();
    let waiting: Vec<_> = found.into_iter().take_while(|row| budget.spend(row.bytes)).collect();
    let is_complete = waiting.len() == found_count;
    Ok((waiting, is_complete))
}

fn json_array(seqs: &[i64]) -> String {
    Value::from(seqs).to_string()
}
