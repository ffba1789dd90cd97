//! Claims jobs. The scan cursor, safety scans and wake-ups are those of [`PostgresClaimer`].

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::jobs::{JobClaimer, JobsClaimed, LeaseRequest, LeasedJob, SNOOZED, poison};
use outbox_store::{Claimed, Claimer, Ordering, Published, StoreError};
use sqlx::Row;

use crate::claim::PostgresClaimer;
use crate::encoding::{reject_escaped, to_ascii};
use crate::error::store_error;
use crate::event::read_event;
use crate::read_claim;
use crate::wire::{millis, read};

pub(super) struct PostgresJobClaimer {
    pub(super) claimer: PostgresClaimer,
    pub(super) policy_json: String,
}

#[async_trait]
impl JobClaimer for PostgresJobClaimer {
    async fn claim_jobs(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        let (inner, policy) = (&self.claimer.inner, &self.claimer.policy);
        let (sql, is_utf8) = (inner.statements.claim_jobs.clone(), inner.quick.is_utf8());
        let (is_ordered, keep) = (policy.ordering == Ordering::Key, policy.published == Published::Keep);
        let storable_name = if is_utf8 { str::to_owned } else { to_ascii };
        let workers: Vec<_> = requests.iter().map(|request| storable_name(&request.worker)).collect();
        let leases: Vec<_> = requests.iter().map(|request| millis(request.lease)).collect();
        let batch = u32::try_from(requests.len()).unwrap_or(u32::MAX);
        let response = self.claimer.run(sql, batch, false, |query| {
            query
                .bind(&self.policy_json)
                .bind(is_ordered)
                .bind(keep)
                .bind(workers)
                .bind(leases)
                .bind(defer_suspects.then_some(i64::from(poison::SUSPECT_LOST_COUNT)))
                .bind(millis(poison::deferral()))
                .bind(SNOOZED)
        });
        let Some(response) = response.await? else { return Ok(JobsClaimed::PolicyChanged) };
        if let Some(reason) = response.nothing {
            return Ok(self.claimer.limit_wait().map_or(JobsClaimed::Nothing(reason), JobsClaimed::Limited));
        }
        let tokens: Option<Vec<i64>> = response.outcome.try_get("job_tokens").map_err(store_error)?;
        // There are no tokens if every selected job was deferred.
        let Some(tokens) = tokens else { return Ok(JobsClaimed::Nothing(Claimed::Busy)) };
        let waited: Vec<f64> = response.outcome.try_get("waited_seconds").map_err(store_error)?;
        let Some(rows) = read_claim::jobs(&self.claimer.inner, &self.claimer.policy, &tokens).await? else {
            return Ok(JobsClaimed::Nothing(Claimed::Busy));
        };
        let waited: HashMap<i64, f64> = tokens.into_iter().zip(waited).collect();
        let mut jobs = read(&rows, |row| {
            let (_, mut event) = read_event(row)?;
            if !is_utf8 {
                reject_escaped(&mut event);
            }
            let token = row.try_get("job_token")?;
            let waited = waited.get(&token).and_then(|&seconds| Duration::try_from_secs_f64(seconds).ok());
            Ok(LeasedJob::new(event, token, waited.unwrap_or_default()))
        })?;
        // The tokens ascend in the order of the requests.
        jobs.sort_unstable_by_key(|job| job.token.claim);
        Ok(jobs.into())
    }

    async fn wait(&mut self, at_most: Duration) {
        self.claimer.wait(at_most).await;
    }
}
