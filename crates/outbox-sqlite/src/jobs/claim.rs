//! Claims jobs: selects rows like any other claim, and gives each of them a lease of its own.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::jobs::{JobClaimer, JobsClaimed, LeaseRequest, LeasedJob, Report, poison};
use outbox_store::{Claimed, Claimer, Ordering, Published, QueuePolicy, StoreError};
use rusqlite::{Connection, params};

use super::{policy, report};
use crate::claim::SqliteClaimer;
use crate::claim_plan::BatchLimits;
use crate::error::Error;
use crate::merge::merge_duplicates;
use crate::rows;
use crate::select::{Selection, select};

pub(crate) struct SqliteJobClaimer {
    pub(crate) claimer: SqliteClaimer,
    pub(crate) policy_json: Arc<str>,
    pub(crate) max_in_flight_per_key: Option<u32>,
}

#[async_trait]
impl JobClaimer for SqliteJobClaimer {
    async fn claim_jobs(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        let (requests, policy_json) = (requests.to_vec(), Arc::clone(&self.policy_json));
        let (turn, max_per_key) = (self.claimer.turn, self.max_in_flight_per_key);
        let retries = Arc::clone(&self.claimer.retries);
        let claim = move |conn: &Connection, queue: &QueuePolicy, relay: &str| {
            if policy::stored(conn, &queue.name)?.as_deref() != Some(&policy_json) {
                return Ok(JobsClaimed::PolicyChanged);
            }
            let limits = BatchLimits::for_jobs(requests.len() as u64, queue.batch_bytes, turn);
            let mut jobs = match select(conn, queue, limits, &retries, max_per_key)? {
                Selection::Rows(found) => {
                    let mut seqs = found.picked.iter().map(|&(seq, _)| seq).collect();
                    merge_duplicates(conn, queue, &mut seqs)?;
                    lease(conn, queue, relay, &seqs, &requests)?
                }
                Selection::Nothing(reason) => return Ok(JobsClaimed::Nothing(reason)),
                Selection::Limited(wait) => return Ok(JobsClaimed::Limited(wait)),
            };
            if defer_suspects {
                let suspects = jobs.extract_if(.., |job| job.event.lost_count >= poison::SUSPECT_LOST_COUNT);
                let snoozes =
                    suspects.map(|job| (job.token, Report::Snooze { delay: Some(poison::deferral()) }));
                report::record(conn, &snoozes.collect::<Vec<_>>())?;
            }
            Ok(jobs.into())
        };
        let finish = |claimed: &mut JobsClaimed| {
            if let JobsClaimed::Jobs(jobs) = claimed {
                jobs.iter_mut().for_each(|job| rows::classify(&mut job.event));
            }
            matches!(claimed, JobsClaimed::Nothing(Claimed::Held))
        };
        let claimed = self.claimer.run(claim, finish).await?;
        if matches!(claimed, JobsClaimed::Jobs(_)) {
            self.claimer.turn = turn.next();
        }
        Ok(claimed)
    }

    async fn wait(&mut self, at_most: Duration) {
        self.claimer.wait(at_most).await;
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
    let mut read = conn.prepare_cached(include_str!("../sql/event.sql"))?;
    let mut insert_claim = conn.prepare_cached(include_str!("../sql/job_claim_insert.sql"))?;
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
    conn.prepare_cached(include_str!("../sql/jobs_lease.sql"))?.execute(tokens)?;
    conn.prepare_cached(include_str!("../sql/jobs_block_keys.sql"))?.execute(tokens)?;
    Ok(jobs)
}
