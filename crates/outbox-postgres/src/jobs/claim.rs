//! Claims jobs. The scan cursor, safety scans and wake-ups are those of [`PostgresClaimer`].
//!
//! A claim first tries the shortcuts `outbox_take_one_job_v1` and `outbox_take_jobs_v1`, which are fast and can include
//! acks. If they decline, the general claim, `outbox_claim_v4`, selects the jobs.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::jobs::{
    JobClaimer, JobReport, JobToken, JobsClaimed, LeaseRequest, LeasedJob, Reply, poison,
};
use outbox_store::stored_error::SNOOZED;
use outbox_store::{ClaimLimits, Claimed, Claimer, Event, Ordering, Published, Remainder, StoreError};
use sqlx::postgres::PgRow;
use sqlx::{Row, SqlStr};
use tracing::debug;

use super::report;
use crate::claim::read_claim;
use crate::claim::shortcut_backoff::ShortcutBackoff;
use crate::claim::{ClaimResponse, PostgresClaimer};
use crate::encoding::reject_escaped;
use crate::error::store_error;
use crate::event::read_event;
use crate::shared::PgQuery;
use crate::wire::{millis, time_at};

pub(super) struct PostgresJobClaimer {
    claimer: PostgresClaimer,
    policy_json: String,
    has_limit_per_key: bool,
    /// Whether the last claim may have left jobs. Otherwise a claim would only make an ack slower.
    expects_jobs: bool,
    /// Whether `outbox_take_jobs_v1` last leased a single small job without a key, which suits `outbox_take_one_job_v1`.
    expects_single_jobs: bool,
    one_job_backoff: ShortcutBackoff,
    /// The tokens of a claim that failed, but may have committed. None of its jobs was handed out.
    in_doubt: Vec<i64>,
}

#[async_trait]
impl JobClaimer for PostgresJobClaimer {
    async fn claim_jobs(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        self.resolve_doubt().await?;
        self.claim(requests, defer_suspects).await.inspect_err(|error| self.record_failure(requests, error))
    }

    async fn ack_and_claim(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
        _defer_suspects: bool,
    ) -> Result<Option<(Vec<Reply>, Vec<LeasedJob>)>, StoreError> {
        // The statement does not convert the texts of acks for other encodings.
        if !self.expects_jobs || !self.can_take() || !self.claimer.shared.quick.is_utf8() {
            return Ok(None);
        }
        let response =
            self.take(acks, requests).await.inspect_err(|error| self.record_failure(requests, error))?;
        let replies = report::finish_acks(&self.claimer.shared, acks, &response.outcome).await;
        let replies = replies.inspect_err(|error| self.record_failure(requests, error))?;
        let jobs = match self.read_taken(response).await {
            Ok(JobsClaimed::Jobs(jobs)) => jobs,
            Ok(_) => Vec::new(),
            Err(error) => {
                self.record_failure(requests, &error);
                debug!(queue = self.claimer.policy.name, %error, "cannot read the jobs that were claimed with acks");
                Vec::new()
            }
        };
        Ok(Some((replies, jobs)))
    }

    fn skip_claim(&mut self, poll_interval: Duration) -> Option<Duration> {
        self.claimer.can_resume().then(|| self.claimer.waiter.skip_claim(poll_interval))?
    }

    async fn wait(&mut self, at_most: Duration) {
        self.claimer.wait(at_most).await;
        self.claimer.waiter.require_claim();
    }
}

impl PostgresJobClaimer {
    pub(super) fn new(claimer: PostgresClaimer, policy_json: String, has_limit_per_key: bool) -> Self {
        Self {
            claimer,
            policy_json,
            has_limit_per_key,
            expects_jobs: false,
            expects_single_jobs: false,
            one_job_backoff: ShortcutBackoff::default(),
            in_doubt: Vec::new(),
        }
    }

    async fn claim(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        if self.can_take() {
            match self.take(&[], requests).await {
                Ok(response) if !response.is_declined() => return self.read_taken(response).await,
                Ok(_) | Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.claim_general(requests, defer_suspects).await
    }

    fn record_failure(&mut self, requests: &[LeaseRequest], error: &StoreError) {
        if matches!(error, StoreError::Unavailable(_)) {
            self.in_doubt = (self.claimer.last_token + 1..).take(requests.len()).collect();
            self.expects_jobs = false;
        }
        self.claimer.waiter.require_claim();
    }

    /// Requeues the jobs of a failed claim, and waits until commits succeed again. While a synchronous standby
    /// is missing, each further claim would lease jobs that cannot start.
    async fn resolve_doubt(&mut self) -> Result<(), StoreError> {
        if self.in_doubt.is_empty() {
            return Ok(());
        }
        let (shared, policy, tokens) = (&self.claimer.shared, &self.claimer.policy, &self.in_doubt);
        shared.try_statement(read_claim::release(shared, policy, tokens)).await?;
        shared.await_standby().await?;
        // If the claim's session could not be terminated, its commit has only now become visible.
        shared.try_statement(read_claim::release(shared, policy, tokens)).await?;
        self.in_doubt.clear();
        Ok(())
    }

    fn can_take(&self) -> bool {
        !self.has_limit_per_key && self.claimer.can_try_shortcut()
    }

    fn can_take_one(&self, acks: usize, requests: usize) -> bool {
        let policy = &self.claimer.policy;
        self.expects_single_jobs
            && self.one_job_backoff.has_ended()
            && policy.ordering == Ordering::Key
            && (acks == 0 || acks == 1 && policy.published == Published::Keep)
            && (requests == 1 || !self.expects_jobs)
    }

    async fn take(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
    ) -> Result<ClaimResponse, StoreError> {
        if self.can_take_one(acks.len(), requests.len()) {
            let sql = self.claimer.shared.statements.take_one_job.clone();
            let response = self.run_shortcut(sql, acks, requests).await?;
            self.one_job_backoff.record_shortcut(response.is_declined());
            if !response.is_declined() || report::has_taken_acks(&response.outcome) {
                return Ok(response);
            }
        }
        self.one_job_backoff.record_fallback();
        let response =
            self.run_shortcut(self.claimer.shared.statements.take_jobs.clone(), acks, requests).await;
        self.claimer.backoff.record_shortcut(response.as_ref().map_or(true, ClaimResponse::is_declined));
        let response = response?;
        if response.nothing.is_none() {
            // The result includes only small jobs that need no queue lock.
            self.expects_single_jobs = response.events().len() == 1;
        }
        Ok(response)
    }

    async fn run_shortcut(
        &mut self,
        sql: SqlStr,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
    ) -> Result<ClaimResponse, StoreError> {
        let (ids, claims): (Vec<_>, Vec<_>) = acks.iter().map(|(token, _)| (token.id, token.claim)).unzip();
        let results: Vec<_> = acks.iter().map(|(_, report)| report.text()).collect();
        let response = self.run(sql, requests, |query| query.bind(ids).bind(claims).bind(results)).await?;
        response.ok_or_else(|| store_error(sqlx::Error::RowNotFound))
    }

    async fn read_taken(&mut self, response: ClaimResponse) -> Result<JobsClaimed, StoreError> {
        if let Some(reason) = response.nothing {
            return Ok(response.limit_wait.map_or(JobsClaimed::Nothing(reason), JobsClaimed::Limited));
        }
        let made_at = time_at(&response.outcome, "made_at").map_err(store_error)?;
        let waited = |_, event: &Event| (made_at - event.created_at).try_into().ok();
        if let included @ [_, ..] = &response.events()[..] {
            return self.decode(included, waited);
        }
        let count: i32 = response.outcome.try_get("job_count").map_err(store_error)?;
        self.read(&Vec::from_iter(response.token + 1..=response.token + i64::from(count)), waited).await
    }

    async fn claim_general(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError> {
        self.claimer.backoff.record_fallback();
        let response = self.run(self.claimer.shared.statements.claim_jobs.clone(), requests, |query| {
            query
                .bind(defer_suspects.then_some(i64::from(poison::SUSPECT_LOST_COUNT)))
                .bind(millis(poison::deferral()))
                .bind(SNOOZED)
        });
        let Some(response) = response.await? else { return Ok(JobsClaimed::PolicyChanged) };
        // Unlike the shortcuts, the general claim can overlook jobs that it leaves.
        self.claimer.waiter.require_claim();
        if let Some(reason) = response.nothing {
            return Ok(response.limit_wait.map_or(JobsClaimed::Nothing(reason), JobsClaimed::Limited));
        }
        let tokens: Option<Vec<i64>> = response.outcome.try_get("job_tokens").map_err(store_error)?;
        // There are no tokens if every selected job was deferred.
        let Some(tokens) = tokens else { return Ok(JobsClaimed::Nothing(Claimed::Busy)) };
        let seconds: Vec<f64> = response.outcome.try_get("waited_seconds").map_err(store_error)?;
        let seconds: HashMap<i64, f64> = tokens.iter().copied().zip(seconds).collect();
        self.read(&tokens, |token, _| Duration::try_from_secs_f64(*seconds.get(&token)?).ok()).await
    }

    /// Runs one of the statements. `bind` adds the parameters that they do not share.
    async fn run(
        &mut self,
        sql: SqlStr,
        requests: &[LeaseRequest],
        bind: impl FnOnce(PgQuery) -> PgQuery,
    ) -> Result<Option<ClaimResponse>, StoreError> {
        let (shared, policy) = (&self.claimer.shared, &self.claimer.policy);
        let keep = policy.published == Published::Keep;
        let workers: Vec<_> = requests.iter().map(|request| shared.storable(&request.worker)).collect();
        let leases: Vec<_> = requests.iter().map(|request| millis(request.lease)).collect();
        let batch = u32::try_from(requests.len()).unwrap_or(u32::MAX);
        let mut limits = ClaimLimits::of(policy);
        (limits.rows, limits.rows_per_key) = (batch, batch);
        let response = self.claimer.run(sql, batch, limits, |query| {
            bind(query.bind(&self.policy_json).bind(keep).bind(workers).bind(leases))
        });
        let response = response.await?;
        let with_jobs = response.as_ref().filter(|response| response.nothing.is_none());
        self.expects_jobs = with_jobs.is_some_and(|response| response.remainder != Remainder::Nothing);
        if with_jobs.is_some() {
            self.claimer.waiter.record_jobs(self.expects_jobs);
        } else {
            // Only the claim after a job is skipped. A later request may follow an ack through another process.
            self.claimer.waiter.require_claim();
        }
        Ok(response)
    }

    /// Reads the jobs of committed claims, once those are durable.
    async fn read(
        &mut self,
        tokens: &[i64],
        waited: impl Fn(i64, &Event) -> Option<Duration>,
    ) -> Result<JobsClaimed, StoreError> {
        let rows = read_claim::jobs(&self.claimer.shared, &self.claimer.policy, tokens).await?;
        if rows.is_none() {
            self.claimer.waiter.require_claim();
        }
        self.decode(&Vec::from_iter(rows.iter().flatten()), waited)
    }

    /// `waited` returns the [`LeasedJob::waited`] of a job with the given claim token.
    fn decode(
        &self,
        rows: &[&PgRow],
        waited: impl Fn(i64, &Event) -> Option<Duration>,
    ) -> Result<JobsClaimed, StoreError> {
        let jobs = rows.iter().map(|row| {
            let (_, mut event) = read_event(row)?;
            if !self.claimer.shared.quick.is_utf8() {
                reject_escaped(&mut event);
            }
            let token = row.try_get("job_token")?;
            let waited = waited(token, &event).unwrap_or_default();
            Ok(LeasedJob::new(event, token, waited))
        });
        let mut jobs = jobs.collect::<Result<Vec<_>, _>>().map_err(store_error)?;
        // The tokens ascend in the order of the requests.
        jobs.sort_unstable_by_key(|job| job.token.claim);
        Ok(jobs.into())
    }
}
