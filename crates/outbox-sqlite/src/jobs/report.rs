//! Records heartbeats, acks, nacks and snoozes.

use std::collections::HashSet;
use std::time::Duration;

use outbox_store::jobs::{
    DETAILS_SEPARATOR, FinishedJob, JobOutcome, JobQueue, JobReport, JobStatus, JobToken, Reply,
};
use outbox_store::stored_error::SNOOZED;
use outbox_store::{QueuePolicy, Verdict};
use rusqlite::{Connection, Row, params};
use serde_json::{Map, Value};

use super::policy;
use crate::error::Error;
use crate::rows;
use crate::settle::{RowVerdict, settle};

/// A job's claim and the state of its row.
struct JobClaim {
    job: FinishedJob,
    max_retries: Option<u32>,
    seq: i64,
    is_cancelled: bool,
    keep: bool,
    /// When the lease would end if it restarted now.
    renewed_until: i64,
}

/// Acked and cancelled jobs whose changes have not been written yet. Writing them together is faster.
#[derive(Default)]
struct Ended {
    claims: HashSet<i64>,
    /// The receipt for the seq of each row that is kept.
    receipts: Map<String, Value>,
}

pub(crate) fn record(conn: &Connection, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>, Error> {
    let (now, mut ended) = (rows::now(conn)?, Ended::default());
    let mut replies = Vec::with_capacity(reports.len());
    for (token, report) in reports {
        if ended.claims.contains(&token.claim) {
            std::mem::take(&mut ended).write(conn, now)?;
        }
        replies.push(record_one(conn, *token, report, now, &mut ended)?);
    }
    ended.write(conn, now)?;
    Ok(replies)
}

fn record_one(
    conn: &Connection,
    token: JobToken,
    report: &JobReport,
    now: i64,
    ended: &mut Ended,
) -> Result<Reply, Error> {
    let id = token.id.to_string();
    let mut found = rows::query_all(
        conn,
        include_str!("../sql/jobs/job_read.sql"),
        params![token.claim, id, now],
        read_claim,
    )?;
    let Some(mut claim) = found.pop() else {
        let is_repeated_ack = matches!(report, JobReport::Ack { .. })
            && conn
                .prepare_cached(
                    "SELECT 1 FROM outbox_tasks WHERE id = ?2 AND claim_token = -?1 AND status = 'PUBLISHED'",
                )?
                .exists(params![token.claim, id])?;
        return Ok(if is_repeated_ack { JobStatus::Ok } else { JobStatus::Lost }.into());
    };
    if claim.is_cancelled {
        if *report != JobReport::Heartbeat {
            ended.claims.insert(token.claim);
        }
        return Ok(JobStatus::Cancelled.into());
    }
    match report {
        JobReport::Heartbeat => {
            conn.prepare_cached("UPDATE outbox_claims SET lease_until = ?2 WHERE token = ?1")?
                .execute([token.claim, claim.renewed_until])?;
            conn.prepare_cached("UPDATE outbox_tasks SET available_at = ?2 WHERE seq = ?1")?
                .execute([claim.seq, claim.renewed_until])?;
            return Ok(JobStatus::Ok.into());
        }
        JobReport::Ack { .. } => {
            ended.claims.insert(token.claim);
            if claim.keep {
                ended.receipts.insert(claim.seq.to_string(), report.text().into());
            } else {
                conn.prepare_cached(include_str!("../sql/settle/settle_delete.sql"))?
                    .execute([claim.seq, token.claim])?;
            }
        }
        _ => {
            claim.job.worker = conn
                .prepare_cached("SELECT worker FROM outbox_claims WHERE token = ?1")?
                .query_row([token.claim], |row| row.get(0))?;
            let queue = &claim.job.queue;
            let policy = JobQueue::policy_or_default(queue, policy::stored(conn, queue)?)?;
            let (verdict, outcome) = report
                .verdict(&policy, claim.job.attempt - 1, claim.max_retries)
                .ok_or_else(|| Error::failed("unsupported kind of job report"))?;
            settle_job(
                conn,
                &policy.for_queue(queue),
                token.claim,
                RowVerdict { seq: claim.seq, verdict, line: None },
            )?;
            if matches!(outcome, JobOutcome::Nack | JobOutcome::Failed) {
                conn.prepare_cached(include_str!("../sql/jobs/attempt_worker.sql"))?
                    .execute(params![claim.seq, claim.job.worker])?;
            }
            if report.resets_lost_count() {
                conn.prepare_cached(
                    "UPDATE outbox_tasks SET lost_count = 0 WHERE seq = ?1 AND lost_count > 0",
                )?
                .execute([claim.seq])?;
            }
            claim.job.outcome = outcome;
        }
    }
    Ok(claim.job.into())
}

/// Settles a job. The details of its error go to its history, but not to `last_error`.
fn settle_job(conn: &Connection, policy: &QueuePolicy, claim: i64, mut job: RowVerdict) -> Result<(), Error> {
    let mut last_error = None;
    match &mut job.verdict {
        Verdict::Snooze { error, .. } => {
            let (message, reason) = error.split_once(DETAILS_SEPARATOR).unzip();
            conn.prepare_cached(include_str!("../sql/jobs/snooze_record.sql"))?.execute(params![
                job.seq,
                rows::now(conn)?,
                reason,
                SNOOZED
            ])?;
            error.truncate(message.map_or(error.len(), str::len));
        }
        Verdict::Retry { error, .. } | Verdict::Failed { error } => {
            last_error = error.split_once(DETAILS_SEPARATOR).map(|(message, _)| message.to_owned());
            *error = error.replace(DETAILS_SEPARATOR, "\n");
        }
        _ => {}
    }
    let seq = job.seq;
    settle(conn, policy, claim, &[job], 0)?;
    if let Some(message) = last_error {
        conn.prepare_cached("UPDATE outbox_tasks SET last_error = ?2 WHERE seq = ?1")?
            .execute(params![seq, message])?;
    }
    Ok(())
}

impl Ended {
    fn write(self, conn: &Connection, now: i64) -> Result<(), Error> {
        if self.claims.is_empty() {
            return Ok(());
        }
        let (receipts, claims) =
            (Value::Object(self.receipts).to_string(), Value::from_iter(self.claims).to_string());
        conn.prepare_cached(include_str!("../sql/jobs/jobs_ack.sql"))?.execute(params![receipts, now])?;
        conn.prepare_cached(include_str!("../sql/jobs/jobs_unblock_keys.sql"))?.execute([&claims])?;
        conn.prepare_cached("DELETE FROM outbox_claims WHERE token IN (SELECT value FROM json_each(?1))")?
            .execute([&claims])?;
        Ok(())
    }
}

pub(crate) fn has_sql_acks(conn: &Connection, queue: &str) -> Result<bool, Error> {
    Ok(conn.prepare_cached("SELECT 1 FROM outbox_acked WHERE queue = ?1")?.exists([queue])?)
}

pub(crate) fn take_sql_acks(conn: &Connection, queue: &str, limit: u32) -> Result<Vec<FinishedJob>, Error> {
    rows::query_all(
        conn,
        include_str!("../sql/jobs/jobs_take_acked.sql"),
        params![queue, limit],
        read_finished,
    )
}

fn read_claim(row: &Row<'_>) -> Result<JobClaim, Error> {
    Ok(JobClaim {
        job: read_finished(row)?,
        max_retries: row.get::<_, Option<i64>>(4)?.map(rows::count),
        seq: row.get(5)?,
        is_cancelled: row.get(6)?,
        keep: row.get(7)?,
        renewed_until: row.get(8)?,
    })
}

fn read_finished(row: &Row<'_>) -> Result<FinishedJob, Error> {
    let duration = Duration::from_millis(row.get::<_, i64>(3)?.max(0).cast_unsigned());
    Ok(FinishedJob::new(
        rows::text(row, 0)?,
        rows::optional_text(row, 1)?,
        rows::count(row.get(2)?),
        duration,
    ))
}
