//! The dispatcher, which turns the requests of many workers into few database calls.
//!
//! A report needs no state from its claim, so any process can take the reports on any job. It runs the sweeper,
//! report loops for heartbeats and for outcomes, and two loops per queue: one for claims, and one for acks that claim.

mod claimer;
mod claims;
mod deferrals;
mod job;
mod maintenance;
mod reporter;
mod reports;
mod request;
mod runs;
mod state;
mod withheld;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use outbox_store::{Store, StoreError};
use outbox_sweeper::SweeperSettings;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::claimer::QueueClaimer;
use self::claims::{ClaimLoop, Waiter};
use self::reporter::{AckClaim, Reporter};
use self::reports::ReportLoop;
use self::state::State;
use super::policy::{Declaration, Policies};
use crate::status::{Activity, DatabaseErrorReport};
pub(super) use job::HEARTBEATS_PER_LEASE;
pub use job::{ClaimedJob, unset_empty};
pub use maintenance::SWEEP_DELAY;
pub use reports::RETRY_LOG_TARGET;
pub use request::{Claim, ClaimRequest};
pub use state::DispatchError;

const RECORD_OUTCOMES: &str = "record job outcomes";
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Claims jobs and records reports, as long as its [`DispatchTasks`] run.
pub struct Dispatcher {
    state: Arc<State>,
    queues: BTreeMap<String, QueueLoops>,
    heartbeats: Reporter,
    outcomes: Reporter,
    stop_claims: CancellationToken,
}

struct QueueLoops {
    waiters: mpsc::UnboundedSender<Waiter>,
    /// The loop for acks that ask for jobs. Its writes wait for a flush, which must not delay other outcomes.
    acks: Reporter,
}

/// The background tasks of a [`Dispatcher`]. Dropping this value aborts them.
pub struct DispatchTasks {
    state: Arc<State>,
    claim_loops: JoinSet<()>,
    report_loops: JoinSet<()>,
    stop_claims: CancellationToken,
    stop_reports: CancellationToken,
}

impl Dispatcher {
    /// Declares the queues' policies, and starts serving the queues.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Unfit`] for a conflict that the user must resolve. After other errors, it is
    /// safe to try again.
    pub async fn start(
        store: Arc<dyn Store>,
        process: &str,
        queues: &[(String, Declaration)],
    ) -> Result<(Arc<Self>, DispatchTasks), StoreError> {
        let policies = Policies::new(store.as_ref(), process);
        let stored = policies.declare(queues).await?;
        policies
            .warn_about_overrides(&queues.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>())
            .await;
        let state = Arc::new(State::new(store, process, stored)?);
        let mut tasks = DispatchTasks {
            state: Arc::clone(&state),
            claim_loops: JoinSet::new(),
            report_loops: JoinSet::new(),
            stop_claims: CancellationToken::new(),
            stop_reports: CancellationToken::new(),
        };
        let mut start_report_loop = |doing, submissions, claimer| {
            let report_loop = ReportLoop { state: Arc::clone(&state), doing, claimer };
            tasks.report_loops.spawn(report_loop.run(submissions, tasks.stop_reports.clone()));
        };
        // Heartbeats have their own loop, so that they never wait behind a slow batch of outcomes.
        let [heartbeats, outcomes] = ["record heartbeats", RECORD_OUTCOMES].map(|doing| {
            let (reporter, submissions) = Reporter::channel();
            start_report_loop(doing, submissions, None);
            reporter
        });
        let mut queues = BTreeMap::new();
        for (name, queue) in &state.queues {
            let ((waiters, arrivals), (acks, submissions)) = (mpsc::unbounded_channel(), Reporter::channel());
            let claimer = QueueClaimer::shared(Arc::clone(&state), Arc::clone(queue), outcomes.clone());
            start_report_loop(RECORD_OUTCOMES, submissions, Some(Arc::clone(&claimer)));
            let claim_loop = ClaimLoop::new(Arc::clone(&state), Arc::clone(queue), arrivals);
            tasks.claim_loops.spawn(claim_loop.run(claimer, tasks.stop_claims.clone()));
            queues.insert(name.clone(), QueueLoops { waiters, acks });
        }
        let stop_claims = tasks.stop_claims.clone();
        Ok((Arc::new(Self { state, queues, heartbeats, outcomes, stop_claims }), tasks))
    }

    /// Returns the jobs of the first claim that finds any, or no jobs when the request's wait ends.
    ///
    /// Requests are served in order. If you drop the future, any jobs claimed for it are requeued.
    ///
    /// # Errors
    ///
    /// Fails if the queue is not served here, the database call fails, or claiming has stopped.
    pub async fn claim(&self, queue: &str, request: ClaimRequest) -> Result<Claim, DispatchError> {
        let waiters = &self.queues.get(queue).ok_or(DispatchError::UnknownQueue)?.waiters;
        self.state.activity.worker_seen(queue, &request.worker);
        loop {
            let handout = Waiter::enqueue(waiters, request.clone()).await?;
            let (found_nothing, is_held_back) = (handout.jobs.is_empty(), handout.is_held_back);
            let jobs = handout.take(&self.heartbeats).await?;
            if found_nothing || !jobs.is_empty() {
                return Ok(Claim { jobs, is_held_back });
            }
        }
    }

    /// Returns whether the next sweep will recover jobs of the queue. An error counts as no.
    pub async fn has_expired_leases(&self, queue: &str) -> bool {
        let claims = self.state.store.admin().open_claims(Duration::ZERO).await.unwrap_or_default();
        claims.iter().any(|claims| claims.queue == queue && claims.overdue > 0)
    }

    /// Records the reports, and returns their statuses in the same order after the commit.
    ///
    /// # Errors
    ///
    /// Fails if the database call fails or the dispatcher has stopped. It is safe to send the reports again.
    pub async fn report(&self, reports: Vec<(JobToken, JobReport)>) -> Result<Vec<JobStatus>, DispatchError> {
        let only_heartbeats = reports.iter().all(|(_, report)| *report == JobReport::Heartbeat);
        let reporter = if only_heartbeats { &self.heartbeats } else { &self.outcomes };
        reporter.submit(reports).await.unwrap_or(Err(DispatchError::Stopped))
    }

    /// Records acks like [`Self::report`], and also returns jobs for the slots that they free, if the same transaction can
    /// claim them. It never waits for jobs, so getting none says nothing about the queue. There are none if an ack is busy.
    ///
    /// # Errors
    ///
    /// Fails only if the acks cannot be recorded.
    pub async fn ack_and_claim(
        &self,
        acks: Vec<(JobToken, JobReport)>,
        queue: &str,
        request: ClaimRequest,
    ) -> Result<(Vec<JobStatus>, Vec<ClaimedJob>), DispatchError> {
        self.state.activity.worker_seen(queue, &request.worker);
        let (reply, handout) = oneshot::channel();
        let claim = AckClaim { request, reply };
        let reporter = self.queues.get(queue).map_or(&self.outcomes, |queue| &queue.acks);
        let statuses =
            reporter.submit_with(acks, Some(claim)).await.unwrap_or(Err(DispatchError::Stopped))?;
        let Ok(handout) = handout.await else { return Ok((statuses, Vec::new())) };
        Ok((statuses, handout.take(&self.heartbeats).await.unwrap_or_default()))
    }

    /// Fails all waiting and future claims. Reports are still recorded.
    pub fn stop_claiming(&self) {
        self.stop_claims.cancel();
    }

    /// Stops claiming, and waits until the jobs that this process has handed out have ended or their leases have expired.
    ///
    /// Only the database knows that, because workers can also report to another process, or ack with SQL.
    pub async fn drain(&self) {
        self.stop_claiming();
        for queue in self.queues.values() {
            queue.waiters.closed().await;
        }
        let mut had_jobs = false;
        loop {
            let has_jobs = self.state.has_running_jobs().await.unwrap_or(had_jobs);
            match (had_jobs, has_jobs) {
                (false, false) => return,
                (false, true) => info!("waiting for the workers to finish their running jobs"),
                // Wait once more after the last job, because a worker follows an ack in SQL with a report.
                (true, _) => {}
            }
            had_jobs = has_jobs;
            sleep(DRAIN_POLL_INTERVAL).await;
        }
    }

    /// Takes note of a write that the process has made without the dispatcher, which can show that an outage has ended.
    pub(super) fn write_succeeded(&self) {
        self.state.write_succeeded();
    }

    /// Returns the claims and reports that keep failing. Reports are written together, so they fail for every queue.
    pub fn database_errors(&self) -> Vec<DatabaseErrorReport> {
        let errors = self.state.errors.lock().report();
        let of_queue = |queue: &str, error: &DatabaseErrorReport| {
            let is_affected = error.queue.as_ref().is_none_or(|own| own == queue);
            is_affected.then(|| DatabaseErrorReport { queue: Some(queue.to_owned()), ..error.clone() })
        };
        let queues = self.activity().queues();
        queues.flat_map(|queue| errors.iter().filter_map(move |error| of_queue(queue, error))).collect()
    }

    /// Describes a claim or report that keeps failing, if there is one.
    pub(super) fn database_error(&self) -> Option<String> {
        let failing = self.state.errors.lock().report().pop()?;
        Some(format!("{} jobs fails: {}", failing.operation, failing.error))
    }

    /// Returns the names of the served queues, sorted.
    pub fn queues(&self) -> impl Iterator<Item = &str> {
        self.queues.keys().map(String::as_str)
    }

    /// Returns the statistics of this process's jobs.
    #[must_use]
    pub fn activity(&self) -> &Arc<Activity> {
        &self.state.activity
    }

    /// Adds the jobs that were acked with SQL since the last poll to the statistics. Call this before the final heartbeat.
    /// After an error, another process counts them.
    pub async fn count_sql_acks(&self) {
        join_all(self.state.queues.values().map(|queue| maintenance::count_sql_acks(&self.state, queue)))
            .await;
    }

    /// Recovers expired leases and applies retention once.
    ///
    /// # Errors
    ///
    /// Returns the errors of the sweep.
    pub async fn sweep_once(&self, settings: &SweeperSettings) -> Result<(), DispatchError> {
        let errors = maintenance::sweeper(&self.state, settings).sweep_once().await.errors;
        if errors.is_empty() { Ok(()) } else { Err(DispatchError::Store(errors.join("; "))) }
    }
}

impl DispatchTasks {
    /// Runs until `stop` is cancelled, and then finishes the claims and reports in progress. The first sweep
    /// starts after `sweep_delay`.
    ///
    /// # Panics
    ///
    /// Panics if one of the tasks has panicked.
    pub async fn run(mut self, sweeper: SweeperSettings, sweep_delay: Duration, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = maintenance::run(&self.state, &sweeper, sweep_delay) => {}
            Some(Err(error)) = self.claim_loops.join_next() => panic!("a claim loop failed: {error}"),
            Some(Err(error)) = self.report_loops.join_next() => panic!("a report loop failed: {error}"),
        }
        // A last claim may find jobs that nobody waits for. Requeuing them needs the report loops.
        self.stop_claims.cancel();
        self.claim_loops.join_all().await;
        self.stop_reports.cancel();
        self.report_loops.join_all().await;
    }
}
