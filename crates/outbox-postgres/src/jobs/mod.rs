//! Implements [`JobStore`] for PostgreSQL.

mod claim;
mod report;

use std::sync::Arc;

use async_trait::async_trait;
use outbox_store::jobs::{
    FinishedJob, JobClaimer, JobQueue, JobReport, JobStore, JobToken, PolicyChange, Reply,
};
use outbox_store::{JobPolicy, StoreError};
use sqlx::Row;

use crate::claim::PostgresClaimer;
use crate::claim::idle_poller::IdlePoller;
use crate::limits;
use crate::shared::Shared;
use crate::wire::read;

pub(crate) struct Jobs {
    pub(crate) shared: Arc<Shared>,
    pub(crate) idle_poller: Arc<IdlePoller>,
}

#[async_trait]
impl JobStore for Jobs {
    async fn job_queues(&self) -> Result<Vec<JobQueue>, StoreError> {
        let shared = &self.shared;
        let rows = shared.rows(&shared.quick, shared.query(&shared.statements.job_queues)).await?;
        read(&rows, |row| Ok(JobQueue::new(row.try_get(0)?, row.try_get(1)?)))
    }

    async fn replace_policy(
        &self,
        queue: &str,
        expected: Option<&str>,
        policy: Option<&JobPolicy>,
    ) -> Result<PolicyChange, StoreError> {
        let shared = &self.shared;
        shared.register_queues(&[queue]).await?;
        let query = shared
            .query(&shared.statements.job_policy_replace)
            .bind(queue)
            .bind(expected)
            .bind(policy.map(JobPolicy::to_json))
            .bind(policy.is_some_and(|policy| policy.changes_ordering(expected)));
        let query = limits::bind(query, policy.map(JobPolicy::limits).unwrap_or_default());
        let rows = shared.rows(&shared.quick, query).await?;
        Ok(match read(&rows, |row| Ok((row.try_get("running")?, row.try_get("replaced")?)))?[..] {
            [(true, _)] => PolicyChange::JobsRunning,
            [(_, true)] => PolicyChange::Applied,
            _ => PolicyChange::Outdated,
        })
    }

    fn job_claimer(&self, queue: &JobQueue) -> Result<Box<dyn JobClaimer>, StoreError> {
        let policy = queue.policy()?;
        let has_limit_per_key = policy.max_in_flight_per_key.is_some();
        let policy = Arc::new(policy.for_queue(&queue.name));
        let claimer = PostgresClaimer::new(Arc::clone(&self.shared), Arc::clone(&self.idle_poller), policy);
        Ok(Box::new(claim::PostgresJobClaimer::new(claimer, queue.policy_json.clone(), has_limit_per_key)))
    }

    async fn report(&self, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>, StoreError> {
        report::record(&self.shared, reports).await
    }

    async fn take_sql_acks(&self, queue: &str, limit: u32) -> Result<Vec<FinishedJob>, StoreError> {
        let shared = &self.shared;
        let limit = i32::try_from(limit).unwrap_or(i32::MAX);
        let query = shared.query(&shared.statements.jobs_take_acked).bind(queue).bind(limit);
        read(&shared.rows(&shared.quick, query).await?, report::read_finished)
    }

    fn quoted_schema(&self) -> Option<String> {
        Some(self.shared.schema.render("{schema}"))
    }
}
