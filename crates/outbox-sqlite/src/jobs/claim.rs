//! Claims jobs: selects rows like any other claim, and gives each of them a lease of its own.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::jobs::{
    JobClaimer, JobReport, JobToken, JobsClaimed, LeaseRequest, LeasedJob, Reply, poison,
};
use outbox_store::{Ordering, Published, QueuePolicy, StoreError};
use rusqlite::{Connection, params};

use super::{policy, report};
use crate::claim::merge::merge_duplicates;
use crate::claim::plan::BatchLimits;
use crate::claim::runner::{Awaited, ClaimRunner};
use crate::claim::select::{Selection, select};
use crate::error::Error;
use crate::rows;

pub(crate) struct SqliteJobClaimer {
    pub(crate) runner: ClaimRunner,
    pub(crate) policy_json: Arc<str>,
    pub(crate) max_in_flight_per_key: Option<u32>,
    /// Whether the last claim may have left jobs. Otherwise a claim would only make an ack wait for a flush.
    pub(crate) expects_jobs: bool,
}

#[async_trait]
impl JobClaimer for SqliteJobClaimer {
    async fn claim_jobs(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        if !self.expects_jobs
            && let Some(reason) = self.runner.look().await.claim_result()
        {
            return Ok(JobsClaimed::Nothing(reason));
        }
        Ok(self.run(&[], requests, defer_suspects).await?.1)
    }

    async fn ack_and_claim(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<Option<(Vec<Reply>, Vec<LeasedJob>)>, StoreError> {
        if !self.expects_jobs {
            return Ok(None);
        }
        let (replies, claimed) = self.run(acks, requests, defer_suspects).await?;
        Ok(Some((replies, if let JobsClaimed::Jobs(jobs) = claimed { jobs } else { Vec::new() })))
    }

    async fn wait(&mut self, at_most: Duration) {
        let _ = tokio::time::timeout(at_most, self.runner.changed()).await;
    }

    fn skip_claim(&mut self, _poll_interval: Duration) -> Option<Duration> {
        None
    }
}

impl SqliteJobClaimer {
    /// Records the acks, if any, and claims jobs in one write transaction.
    async fn run(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<(Vec<Reply>, JobsClaimed), StoreError> {
        let (acks, requests, policy_json) = (acks.to_vec(), requests.to_vec(), Arc::clone(&self.policy_json));
        let (turn, max_per_key) = (self.runner.turn, self.max_in_flight_per_key);
        let searches = Arc::clone(&self.runner.searches);
        let claim = move |conn: &Connection, queue: &QueuePolicy, relay: &str| {
            let replies = report::record(conn, &acks)?;
            if policy::stored(conn, &queue.name)?.as_deref() != Some(&policy_json) {
                return Ok((replies, JobsClaimed::PolicyChanged, false));
            }
            let limits = BatchLimits::for_jobs(requests.len() as u64, queue.batch_bytes, turn);
            let (mut jobs, has_more) = match select(conn, queue, limits, &searches, max_per_key)? {
                Selection::Rows(found) => {
                    let mut seqs = found.picked.iter().map(|&(seq, _)| seq).collect();
                    merge_duplicates(conn, queue, &mut seqs)?;
                    (lease(conn, queue, relay, &seqs, &requests)?, found.more)
                }
                Selection::Nothing(reason) => return Ok((replies, JobsClaimed::Nothing(reason), false)),
                Selection::Limited(wait) => return Ok((replies, JobsClaimed::Limited(wait), false)),
            };
            if defer_suspects {
                let suspects = jobs.extract_if(.., |job| job.event.lost_count >= poison::SUSPECT_LOST_COUNT);
                let snoozes =
                    suspects.map(|job| (job.token, JobReport::Snooze { delay: Some(poison::deferral()) }));
                report::record(conn, &snoozes.collect::<Vec<_>>())?;
            }
            Ok((replies, jobs.into(), has_more))
        };
        let finish = |(_, claimed, _): &mut (_, JobsClaimed, _)| {
            if let JobsClaimed::Jobs(jobs) = claimed {
                jobs.iter_mut().for_each(|job| rows::classify(&mut job.event));
            }
        };
        let awaited = |(_, claimed, _): &(_, JobsClaimed, _)| match claimed {
            JobsClaimed::Nothing(reason) => Awaited::after(reason),
            JobsClaimed::Limited(_) => Awaited::Work,
            _ => Awaited::Nothing,
        };
        let (replies, claimed);
        (replies, claimed, self.expects_jobs) = self.runner.run(claim, awaited, finish).await?;
        if matches!(claimed, JobsClaimed::Jobs(_)) {
            self.runner.turn = turn.next();
        }
        Ok((replies, claimed))
    }
}

fn lease(
    conn: &Connection,
    queue: &QueuePolicy,
    relay: &str,
    seqs: &[i64],
    requests: &[LeaseRequest],
) -> Result<Vec<LeasedJob>, Error> {
    let (now, keep) = (rows::now(conn)?, queue.published == Published::Keep);
    let first_token: i64 = rand::random_range(1..1 << 62);
    let mut read = conn.prepare_cached(include_str!("../sql/claim/event.sql"))?;
    let mut insert_claim = conn.prepare_cached(include_str!("../sql/claim/jobs/job_claim_insert.sql"))?;
    let mut jobs = Vec::with_capacity(seqs.len());
    for ((&seq, request), token) in seqs.iter().zip(requests).zip(first_token..) {
        let mut found = read.query([seq])?;
        let row = found.next()?.ok_or(rusqlite::Error::QueryReturnedNoRows)?;
        let (mut event, available_at) = (rows::event(row, seq, false)?, row.get::<_, Option<i64>>(12)?);
        // A job without a key blocks nothing. After a retry or a manual change it has a blocked-key record,
        // which its ack must remove.
        event.is_hold = queue.ordering == Ordering::Key
            && (event.aggregate_type != KEYLESS_JOB_TYPE || available_at.is_some());
        let lease = rows::milliseconds(request.lease);
        insert_claim.execute(params![
            seq,
            token,
            relay,
            now,
            lease,
            &*request.worker,
            keep,
            event.is_hold,
            queue.ordering == Ordering::None
        ])?;
        let due_at = available_at.filter(|&at| at != rows::INFINITY).map_or(event.created_at, rows::date);
        jobs.push(LeasedJob::new(event, token, (rows::date(now) - due_at).try_into().unwrap_or_default()));
    }
    let tokens = [first_token, first_token + jobs.len() as i64 - 1];
    conn.prepare_cached(include_str!("../sql/claim/jobs/jobs_lease.sql"))?.execute(tokens)?;
    conn.prepare_cached(include_str!("../sql/claim/jobs/jobs_block_keys.sql"))?.execute(tokens)?;
    Ok(jobs)
}
