//! Records heartbeats, acks, nacks and snoozes, with one statement per kind of report.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::jobs::{FinishedJob, JobQueue, JobReport, JobStatus, JobToken, Reply};
use outbox_store::{JobPolicy, Ordering, StoreError, Verdict};
use sqlx::postgres::PgRow;
use sqlx::{Row, SqlStr};

use crate::encoding::to_ascii;
use crate::error::{decode_error, store_error};
use crate::shared::{PgQuery, Shared};
use crate::wire::{bytes_at, millis, read};

pub(super) async fn record(
    shared: &Shared,
    reports: &[(JobToken, JobReport)],
) -> Result<Vec<Reply>, StoreError> {
    let mut batch = Batch { shared, reports, replies: vec![None; reports.len()] };
    batch.heartbeat().await?;
    batch.ack().await?;
    batch.finish().await
}

/// Returns the replies to the acks of a shortcut, given its outcome row.
pub(super) async fn finish_acks(
    shared: &Shared,
    acks: &[(JobToken, JobReport)],
    outcome: &PgRow,
) -> Result<Vec<Reply>, StoreError> {
    let mut batch = Batch { shared, reports: acks, replies: vec![None; acks.len()] };
    for (n, job) in read_taken_acks(outcome).map_err(store_error)? {
        batch.replies[n as usize - 1] = Some(job.into());
    }
    batch.finish().await
}

/// Returns whether a shortcut has acked any job, given its outcome row.
pub(super) fn has_taken_acks(outcome: &PgRow) -> bool {
    matches!(bytes_at(outcome, "acked_numbers"), Ok(Some(_)))
}

/// The reports of one call, and the replies that are known so far.
struct Batch<'a> {
    shared: &'a Shared,
    reports: &'a [(JobToken, JobReport)],
    replies: Vec<Option<Reply>>,
}

/// A job whose claim is about to be settled.
struct Settling {
    /// The index of the job's report.
    index: usize,
    job: FinishedJob,
    max_retries: Option<u32>,
}

impl Batch<'_> {
    async fn finish(mut self) -> Result<Vec<Reply>, StoreError> {
        self.settle_rest().await?;
        Ok(self.replies.into_iter().map(|reply| reply.unwrap_or_else(|| JobStatus::Busy.into())).collect())
    }

    /// Returns the indices of the matching reports that have no reply yet, or `None` if there are none.
    fn unanswered(&self, matches: impl Fn(&JobReport) -> bool) -> Option<Vec<usize>> {
        let is_wanted = |&index: &usize| self.replies[index].is_none() && matches(&self.reports[index].1);
        let indices: Vec<_> = (0..self.reports.len()).filter(is_wanted).collect();
        (!indices.is_empty()).then_some(indices)
    }

    /// Starts a query whose first two parameters are the job ids and claim tokens of the given reports.
    fn query(&self, sql: &SqlStr, indices: &[usize]) -> PgQuery {
        let tokens = indices.iter().map(|&index| self.reports[index].0);
        let (ids, claims): (Vec<_>, Vec<_>) = tokens.map(|token| (token.id, token.claim)).unzip();
        self.shared.query(sql).bind(ids).bind(claims)
    }

    /// Runs a query whose last parameter is the texts of the given reports.
    async fn run_with_texts(
        &self,
        query: impl Fn() -> PgQuery,
        mut texts: Vec<Option<String>>,
    ) -> Result<Vec<PgRow>, StoreError> {
        let pool = &self.shared.quick;
        match self.shared.rows(pool, query().bind(&texts)).await {
            // A text may have characters that the database's encoding lacks.
            Err(StoreError::Failed(_)) if !pool.is_utf8() => {
                texts.iter_mut().flatten().for_each(|text| *text = to_ascii(text));
                self.shared.rows(pool, query().bind(&texts)).await
            }
            result => result,
        }
    }

    async fn heartbeat(&mut self) -> Result<(), StoreError> {
        let Some(indices) = self.unanswered(|report| *report == JobReport::Heartbeat) else { return Ok(()) };
        let query = self.query(&self.shared.statements.jobs_heartbeat, &indices);
        let rows = self.shared.rows(&self.shared.quick, query).await?;
        for (index, status) in indices.into_iter().zip(read(&rows, read_status)?) {
            self.replies[index] = Some(status.into());
        }
        Ok(())
    }

    async fn ack(&mut self) -> Result<(), StoreError> {
        let Some(indices) = self.unanswered(|report| matches!(report, JobReport::Ack { .. })) else {
            return Ok(());
        };
        let results = indices.iter().map(|&index| self.reports[index].1.text()).collect();
        let rows =
            self.run_with_texts(|| self.query(&self.shared.statements.jobs_ack, &indices), results).await?;
        for (n, job) in read(&rows, read_acked)?.into_iter().flatten() {
            self.replies[indices[n as usize - 1]] = Some(job.into());
        }
        Ok(())
    }

    /// Records the nacks and snoozes, and finds the status of the acks that took no effect.
    async fn settle_rest(&mut self) -> Result<(), StoreError> {
        let Some(indices) = self.unanswered(|_| true) else { return Ok(()) };
        let rows = self
            .shared
            .rows(&self.shared.quick, self.query(&self.shared.statements.jobs_read, &indices))
            .await?;
        let jobs = read(&rows, |row| {
            let max_retries =
                row.try_get::<Option<i32>, _>("max_retries")?.map(|max| max.max(0).cast_unsigned());
            let mut job = read_finished(row)?;
            job.worker = row.try_get("worker")?;
            Ok((job, max_retries, row.try_get("job_policy")?))
        })?;
        // Settling locks the queue. With one transaction per queue, two processes cannot deadlock.
        let mut queues: BTreeMap<(String, Option<String>), Vec<Settling>> = BTreeMap::new();
        for (index, (job, max_retries, policy)) in indices.into_iter().zip(jobs) {
            queues.entry((job.queue.clone(), policy)).or_default().push(Settling { index, job, max_retries });
        }
        for ((queue, policy), jobs) in queues {
            self.settle(&queue, &JobQueue::policy_or_default(&queue, policy)?, jobs).await?;
        }
        Ok(())
    }

    async fn settle(
        &mut self,
        queue: &str,
        policy: &JobPolicy,
        jobs: Vec<Settling>,
    ) -> Result<(), StoreError> {
        let indices: Vec<_> = jobs.iter().map(|job| job.index).collect();
        let (mut kinds, mut delays, mut errors, mut successes) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for Settling { index, mut job, max_retries } in jobs {
            let verdict = self.reports[index].1.verdict(policy, job.attempt - 1, max_retries);
            successes.push(verdict.as_ref().map(|&(_, outcome)| {
                job.outcome = outcome;
                job
            }));
            let (kind, delay, error) = match verdict.map(|(verdict, _)| verdict) {
                Some(Verdict::Retry { after, error }) => ("R", millis(after), Some(error)),
                Some(Verdict::Snooze { after, error }) => ("H", millis(after), Some(error)),
                Some(Verdict::Failed { error }) => ("F", 0, Some(error)),
                Some(Verdict::Requeue) => ("Q", 0, None),
                Some(Verdict::Published { .. }) | None => ("A", 0, None),
            };
            kinds.push(kind);
            delays.push(delay);
            errors.push(error);
        }
        let resets: Vec<_> = indices.iter().map(|&index| self.reports[index].1.resets_lost_count()).collect();
        let query = || {
            self.query(&self.shared.statements.jobs_settle, &indices)
                .bind(policy.ordering == Ordering::Key)
                .bind(policy.for_queue(queue).failed_blocks_key())
                .bind(&kinds)
                .bind(&delays)
                .bind(&resets)
        };
        let statuses = read(&self.run_with_texts(query, errors).await?, read_status)?;
        for ((index, status), job) in indices.into_iter().zip(statuses).zip(successes) {
            self.replies[index] =
                Some(job.filter(|_| status == JobStatus::Ok).map_or(status.into(), Reply::from));
        }
        Ok(())
    }
}

fn read_status(row: &PgRow) -> Result<JobStatus, sqlx::Error> {
    match row.try_get(0)? {
        "ok" => Ok(JobStatus::Ok),
        "lost" => Ok(JobStatus::Lost),
        "cancelled" => Ok(JobStatus::Cancelled),
        "busy" => Ok(JobStatus::Busy),
        other => Err(decode_error(format!("unexpected job status {other:?}"))),
    }
}

/// Decodes the acked jobs of one type, each with its position in the statement's arguments.
fn read_acked(row: &PgRow) -> Result<Vec<(i64, FinishedJob)>, sqlx::Error> {
    let (places, retry_counts, seconds): (Vec<i64>, Vec<i32>, Vec<f64>) =
        (row.try_get("places")?, row.try_get("retry_counts")?, row.try_get("seconds")?);
    let jobs = places.into_iter().zip(retry_counts).zip(seconds);
    let (queue, job_type): (String, Option<String>) = (row.try_get("queue")?, row.try_get("job_type")?);
    let job = |retry_count, seconds| finished(queue.clone(), job_type.clone(), retry_count, seconds);
    Ok(jobs.map(|((place, retry_count), seconds)| (place, job(retry_count, seconds))).collect())
}

/// Decodes the acked jobs of a shortcut, each with its position in the statement's arguments.
fn read_taken_acks(row: &PgRow) -> Result<Vec<(i64, FinishedJob)>, sqlx::Error> {
    let Some(places) = row.try_get::<Option<Vec<i64>>, _>("acked_numbers")? else { return Ok(Vec::new()) };
    let (queues, job_types): (Vec<String>, Vec<Option<String>>) =
        (row.try_get("acked_queues")?, row.try_get("acked_types")?);
    let (retry_counts, seconds): (Vec<i32>, Vec<f64>) =
        (row.try_get("acked_retry_counts")?, row.try_get("acked_seconds")?);
    let jobs = queues.into_iter().zip(job_types).zip(retry_counts.into_iter().zip(seconds));
    let jobs = jobs
        .map(|((queue, job_type), (retry_count, seconds))| finished(queue, job_type, retry_count, seconds));
    Ok(places.into_iter().zip(jobs).collect())
}

pub(super) fn read_finished(row: &PgRow) -> Result<FinishedJob, sqlx::Error> {
    Ok(finished(
        row.try_get("queue")?,
        row.try_get("job_type")?,
        row.try_get("retry_count")?,
        row.try_get("seconds")?,
    ))
}

fn finished(queue: String, job_type: Option<String>, retry_count: i32, seconds: f64) -> FinishedJob {
    let duration = Duration::try_from_secs_f64(seconds).unwrap_or_default();
    FinishedJob::new(queue, job_type, u32::try_from(retry_count).unwrap_or(0), duration)
}
