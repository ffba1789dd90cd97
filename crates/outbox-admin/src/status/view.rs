//! Loads a snapshot of the queues, relays, blocked keys and database sessions for diagnosis.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outbox_runtime::process::timeout_while_running;
use outbox_runtime::stalls::{Caller, MAX_COUNTED_DELIVERIES, OwnSource, Subjects, Survey, Symptom};
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::routing::{EndpointFilter, EndpointHealth, EndpointState};
use outbox_store::{
    Action, ActionState, AdminStore, BlockedKey, EventFilter, EventState, HeldEvent, Hold, JobQueueStats,
    OpenClaims, PostponedEvents, QueueStats, RowLock, Session, Store, StoreError, StoredEvent,
};
use time::OffsetDateTime;
use tokio::time::Instant;
use uuid::Uuid;

pub use super::configured::Configured;
use super::dead_letters::DeadLetters;
use super::examples;
pub use super::groups::SEARCH_WINDOW;
use super::job_queue::{JobQueueView, WorkerView, merge_workers};
use super::rejected_types::{self, RejectedType};
use crate::action_kind::ActionKind;
use crate::adoption::confirm_broken;
use crate::command_line::CommandLine;
use crate::format::{number, since};
pub use crate::query_timeout::{QUERY_TIMEOUT, with_timeout};
use outbox_runtime::status::{RelayView, UnsettledCount};

/// Row locks are looked for only in a queue whose oldest event has waited for this long.
pub(super) const ROW_LOCK_THRESHOLD: Duration = Duration::from_secs(5);

/// An expired claim is reported once it has gone unrecovered for this many sweep intervals.
const OVERDUE_SWEEPS: u32 = 3;

/// Number of audit log entries that are searched for unfinished actions and for a queue's latest pause.
const MAX_SEARCHED_ACTIONS: u32 = 1000;

/// Maximum number of blocked keys in a snapshot.
pub(crate) const MAX_BLOCKED_KEYS: u32 = 2000;

/// Maximum number of snoozed events, and of events with a due time, that are scanned per queue.
const POSTPONED_WINDOW: u32 = 5_000;

/// Maximum number of rows that are scanned for held events per queue.
const HELD_WINDOW: u32 = 10_000;

/// Maximum number of failing endpoints, and of disabled ones, that are read per queue.
const MAX_ENDPOINTS: u32 = 2000;

/// Maximum number of endpoints that one reason names.
pub(crate) const MAX_NAMED_ENDPOINTS: usize = 5;

/// Number of rows that are read to decide whether an unserved queue holds jobs.
const SAMPLE_SIZE: u32 = 10;

/// The time that a snapshot has to count the backlogs that are too large for the statistics, and again for dead letters.
const COUNTING_TIME: Duration = Duration::from_millis(1500);

/// The number of each queue's newest dead letters that a snapshot groups, and the size of its sample of the others.
const GROUPED_DEAD_LETTERS: u32 = 500;

/// A snapshot of the outbox's status.
#[derive(Debug)]
pub struct View {
    pub now: OffsetDateTime,
    pub queues: Vec<QueueStats>,
    /// The queues whose number of waiting rows is an estimate.
    pub(crate) estimated: BTreeSet<String>,
    /// The dead letters of each queue that has any, unless reading them took too long.
    pub(crate) dead_letters: BTreeMap<String, DeadLetters>,
    /// The queues that may have more dead letters than were counted.
    pub(crate) undercounted: BTreeSet<String>,
    /// The job queues, by name.
    pub jobs: BTreeMap<String, JobQueueView>,
    pub relays: Vec<RelayView>,
    /// The limits, schedules and progress of the queues, and the work that has stalled.
    pub survey: Survey,
    pub claims: Vec<OpenClaims>,
    pub postponed: Vec<PostponedEvents>,
    pub blocked: Vec<BlockedKey>,
    /// The held events of each queue, in `seq` order.
    pub(crate) held_events: BTreeMap<String, Vec<HeldEvent>>,
    /// The failing and the disabled endpoints of the queues that deliver to endpoints.
    pub(crate) unhealthy_endpoints: Vec<EndpointHealth>,
    /// The queue and id of each endpoint that has postponed deliveries, but was deleted or has left that queue.
    pub(crate) removed_endpoints: BTreeSet<(String, String)>,
    /// The event types that most endpoints reject, by queue.
    pub(crate) rejected_types: BTreeMap<String, Vec<RejectedType>>,
    /// The number of waiting deliveries of some endpoints, up to [`MAX_COUNTED_DELIVERIES`].
    pub(crate) waiting_deliveries: BTreeMap<String, u64>,
    /// The adopted tables whose rows do not reach the outbox, each with the problem and a command.
    pub(crate) broken_tables: Vec<(String, String, CommandLine)>,
    pub sessions: Vec<Session>,
    /// See [`AdminStore::missing_standby`].
    pub(crate) missing_standby: Option<String>,
    pub(crate) row_locks: Vec<RowLock>,
    /// Whether the tables could not be read in time. If true, only `sessions` is complete.
    pub is_locked: bool,
    pub configured: Configured,
    /// Who last paused each queue, and when.
    pub(crate) pauses: BTreeMap<String, (String, OffsetDateTime)>,
    /// The reason that the oldest job gave for its snooze, for each queue whose jobs keep being snoozed.
    pub(crate) snooze_reasons: BTreeMap<String, String>,
    /// The rows that a diagnosis names.
    pub(crate) examples: BTreeMap<Uuid, StoredEvent>,
    /// The operator actions that are running or can be resumed.
    pub unfinished: Vec<Action>,
    /// The holds of cancels and moves.
    pub holds: Vec<Hold>,
    /// The sorted names of the source's tenants.
    pub tenants: Vec<String>,
}

impl View {
    /// Creates a snapshot that has no queues, relays or sessions.
    pub(crate) fn empty(configured: Configured) -> Self {
        Self {
            now: OffsetDateTime::now_utc(),
            queues: Vec::new(),
            estimated: BTreeSet::new(),
            dead_letters: BTreeMap::new(),
            undercounted: BTreeSet::new(),
            jobs: BTreeMap::new(),
            relays: Vec::new(),
            survey: Survey::default(),
            claims: Vec::new(),
            postponed: Vec::new(),
            blocked: Vec::new(),
            held_events: BTreeMap::new(),
            unhealthy_endpoints: Vec::new(),
            removed_endpoints: BTreeSet::new(),
            rejected_types: BTreeMap::new(),
            waiting_deliveries: BTreeMap::new(),
            broken_tables: Vec::new(),
            sessions: Vec::new(),
            missing_standby: None,
            row_locks: Vec::new(),
            is_locked: false,
            configured,
            pauses: BTreeMap::new(),
            snooze_reasons: BTreeMap::new(),
            examples: BTreeMap::new(),
            unfinished: Vec::new(),
            holds: Vec::new(),
            tenants: Vec::new(),
        }
    }

    /// Loads a snapshot from the database.
    ///
    /// # Errors
    /// Fails if the database is unavailable or rejects a query. A locked table is not an error: the snapshot
    /// is returned with `is_locked` set.
    pub async fn of(store: &dyn Store, configured: Configured) -> Result<Self, StoreError> {
        let mut view = Self::empty(configured);
        let admin = store.admin();
        view.sessions = with_timeout(admin.sessions()).await?;
        view.missing_standby = with_timeout(admin.missing_standby()).await?;
        // Do not start queries that would only wait for the lock. Each would keep a server connection busy.
        view.is_locked = view.sessions.iter().any(|session| session.blocks_reads);
        if view.is_locked {
            return Ok(view);
        }
        match timeout_while_running(QUERY_TIMEOUT, view.load(store, admin)).await {
            Some(loaded) => loaded?,
            None => {
                view = Self { missing_standby: view.missing_standby, ..Self::empty(view.configured) };
                (view.is_locked, view.sessions) = (true, with_timeout(admin.sessions()).await?);
            }
        }
        view.count_large_backlogs(admin).await?;
        view.group_dead_letters(admin).await?;
        Ok(view)
    }

    /// Replaces the estimates in the statistics. Once its time is up, it uses the counts that processes have published.
    async fn count_large_backlogs(&mut self, admin: &dyn AdminStore) -> Result<(), StoreError> {
        let started = Instant::now();
        for stats in self.queues.iter_mut().filter(|stats| UnsettledCount::is_needed(admin, stats)) {
            if let Some(published) = self.survey.unsettled_count(&stats.queue) {
                published.correct(stats);
            }
            let is_exact = match COUNTING_TIME.checked_sub(started.elapsed()) {
                Some(time) => UnsettledCount::take(admin, &stats.queue, time, self.now).await?.correct(stats),
                None => false,
            };
            self.estimated.extend((!is_exact).then(|| stats.queue.clone()));
        }
        Ok(())
    }

    /// Groups the dead letters, which also counts them beyond the limit of the statistics. A flood goes last, so that it cannot use
    /// up the time of the other queues.
    async fn group_dead_letters(&mut self, admin: &dyn AdminStore) -> Result<(), StoreError> {
        let deadline = Instant::now() + COUNTING_TIME;
        let mut queues: Vec<_> = self.queues.iter_mut().filter(|stats| stats.failed > 0).collect();
        queues.sort_by_key(|stats| stats.failed);
        for stats in queues {
            let mut is_exact = stats.failed < admin.stats_count_limit();
            if let Some(time) = deadline.checked_duration_since(Instant::now()) {
                let filter = EventFilter { queue: Some(stats.queue.clone()), ..EventFilter::default() };
                let read = DeadLetters::read(admin, &filter, None, GROUPED_DEAD_LETTERS, time);
                if let Some(found) = timeout_while_running(QUERY_TIMEOUT, read).await.transpose()? {
                    if !is_exact {
                        (stats.failed, is_exact) = (found.count.max(stats.failed), found.is_complete);
                    }
                    self.dead_letters.insert(stats.queue.clone(), found);
                }
            }
            self.undercounted.extend((!is_exact).then(|| stats.queue.clone()));
        }
        Ok(())
    }

    async fn load(&mut self, store: &dyn Store, admin: &dyn AdminStore) -> Result<(), StoreError> {
        self.relays = RelayView::all(admin).await?;
        self.queues = store.stats().await?;
        self.claims = admin.open_claims(self.configured.sweep_interval * OVERDUE_SWEEPS).await?;
        let jobs = admin.job_stats().await?;
        let subjects = Subjects {
            queues: &self.queues,
            jobs: &jobs,
            processes: &self.relays,
            schedules: &self.configured.schedules,
            source: self.configured.source.as_deref().map_or(OwnSource::None, OwnSource::Configured),
        };
        self.survey = Survey::take(store, subjects, Caller::Operator).await?;
        self.survey.discount_endpoint_waits(&mut self.queues);
        self.broken_tables = confirm_broken(store.adoptions(), &self.survey.tables).await;
        self.load_unhealthy_endpoints(store).await?;
        self.count_waiting_deliveries(store).await?;
        self.jobs = self.job_queues(admin, jobs).await?;
        let holdups = self.survey.stalls.iter().chain(&self.survey.delays);
        for stall in holdups.filter(|stall| stall.symptom == Symptom::Snoozing) {
            if let Some(id) = stall.row.id
                && let Some(reason) = admin.event_history(id).await?.and_then(|job| job.snooze_reason)
            {
                self.snooze_reasons.insert(stall.queue.clone(), reason);
            }
        }
        self.blocked = admin.blocked_keys(MAX_BLOCKED_KEYS).await?;
        if self.queues.iter().any(|queue| queue.pending + queue.processing > 0) {
            self.postponed = admin.postponed(POSTPONED_WINDOW).await?;
        }
        self.examples = examples::read(admin, &self.survey, &self.postponed).await?;
        for QueueStats { queue, .. } in self.queues.iter().filter(|queue| queue.pending > 0) {
            self.held_events.insert(queue.clone(), admin.held_events(queue, HELD_WINDOW).await?);
        }
        if self.queues.iter().any(|queue| self.is_held_up(queue)) {
            self.row_locks = admin.row_locks().await?;
        }
        self.load_failed_deliveries(store, admin).await?;
        self.add_line_ages();
        for action in admin.actions(MAX_SEARCHED_ACTIONS).await? {
            if ActionKind::of(&action) == ActionKind::Pause {
                self.pauses.entry(action.filter).or_insert((action.who, action.at));
            } else if action.can_resume || action.state == ActionState::Running {
                self.unfinished.push(action);
            }
        }
        if !self.unfinished.is_empty() {
            self.holds = admin.holds().await?;
        }
        self.tenants = admin.tenants().await?;
        Ok(())
    }

    async fn load_unhealthy_endpoints(&mut self, store: &dyn Store) -> Result<(), StoreError> {
        for queue in self.queues.iter().map(|queue| &queue.queue) {
            let Some(summary) = self.survey.endpoints(queue).and_then(|all| all.summary) else { continue };
            for state in [EndpointState::Failing, EndpointState::Disabled] {
                if summary.count(state) > 0 {
                    let filter = EndpointFilter {
                        queue: Some(queue.clone()),
                        state: Some(state),
                        ..Default::default()
                    };
                    match store.routing().endpoint_health(&filter, MAX_ENDPOINTS).await {
                        // The counts can be from a heartbeat that is older than the loss of the table.
                        Err(StoreError::Unfit(_) | StoreError::Failed(_)) => {}
                        endpoints => self.unhealthy_endpoints.extend(endpoints?),
                    }
                }
            }
        }
        Ok(())
    }

    /// Loads the causes of failed deliveries that the endpoints' own rows do not show.
    async fn load_failed_deliveries(
        &mut self,
        store: &dyn Store,
        admin: &dyn AdminStore,
    ) -> Result<(), StoreError> {
        for QueueStats { queue, .. } in self.queues.iter().filter(|queue| queue.pending + queue.failed > 0) {
            let Some(endpoints) = self.survey.endpoints(queue) else { continue };
            let enabled = endpoints.summary.map_or(0, |summary| summary.healthy + summary.failing);
            self.rejected_types
                .insert(queue.clone(), rejected_types::read(admin, queue, enabled, self.now).await?);
            let groups = self.postponed.iter().filter(|group| group.queue == *queue);
            let mut ids: BTreeSet<_> =
                groups.filter_map(|group| group.destination.clone()).filter(|id| id.is_ascii()).collect();
            let filter = EndpointFilter {
                ids: Some(ids.iter().cloned().collect()),
                queue: Some(queue.clone()),
                ..Default::default()
            };
            let existing = match store.routing().endpoint_health(&filter, ids.len() as u32).await {
                Err(StoreError::Unfit(_) | StoreError::Failed(_)) => continue,
                existing => existing?,
            };
            for endpoint in existing {
                ids.remove(&endpoint.id);
            }
            self.removed_endpoints.extend(ids.into_iter().map(|id| (queue.clone(), id)));
        }
        Ok(())
    }

    /// Counts the lines of healthy endpoints toward the age of their queue's oldest event.
    fn add_line_ages(&mut self) {
        for queue in &mut self.queues {
            let Some(endpoints) = self.survey.endpoints(&queue.queue) else { continue };
            let ages =
                endpoints.lines.of_healthy_endpoints().map(|(line, _)| since(self.now, line.created_at));
            queue.oldest_pending_age = queue.oldest_pending_age.max(ages.max());
        }
    }

    /// Counts the waiting deliveries of the endpoints that a diagnosis names: the latest to fail, and those with the oldest lines.
    async fn count_waiting_deliveries(&mut self, store: &dyn Store) -> Result<(), StoreError> {
        let mut named = Vec::new();
        for (queue, progress) in &self.survey.queues {
            let Some(endpoints) = &progress.endpoints else { continue };
            let failing = self.unhealthy_endpoints.iter().rev();
            let failing = failing.filter(|one| one.queue == *queue && one.state() == EndpointState::Failing);
            let with_line = endpoints.lines.of_healthy_endpoints().map(|(_, endpoint)| endpoint);
            named.extend(
                failing.take(MAX_NAMED_ENDPOINTS).chain(with_line.take(MAX_NAMED_ENDPOINTS)).cloned(),
            );
        }
        if !named.is_empty() {
            let counts = store.routing().waiting_deliveries(&named, MAX_COUNTED_DELIVERIES).await?;
            self.waiting_deliveries = named.into_iter().map(|endpoint| endpoint.id).zip(counts).collect();
        }
        Ok(())
    }

    /// Returns the kind of the queue's sink, according to the heartbeats.
    pub(crate) fn sink_kind(&self, queue: &str) -> Option<&str> {
        RelayView::sink_kind(&self.relays, queue)
    }

    /// Returns whether the queue has a delay that a row lock could explain.
    pub(crate) fn is_held_up(&self, queue: &QueueStats) -> bool {
        let is_late = queue.oldest_pending_age.is_some_and(|age| age >= ROW_LOCK_THRESHOLD);
        is_late && !queue.paused || self.overdue_claims(&queue.queue) > 0
    }

    /// Returns the number of the queue's expired claims that a sweep should already have recovered.
    pub(crate) fn overdue_claims(&self, queue: &str) -> u64 {
        self.claims.iter().filter(|claims| claims.queue == queue).map(|claims| claims.overdue).sum()
    }

    /// Returns [`Self::overdue_claims`], or 0 if transactions have locked that many rows. A sweep cannot recover those.
    pub(crate) fn sweepable_claims(&self, queue: &str) -> u64 {
        let locks = self.row_locks.iter().filter(|lock| lock.queue == queue);
        let overdue = self.overdue_claims(queue);
        if locks.map(|lock| lock.events.unwrap_or(overdue)).sum::<u64>() < overdue { overdue } else { 0 }
    }

    /// Returns the number of events that running relays report as delivered in the last one to two minutes.
    pub(crate) fn recent_deliveries(&self, queue: &str) -> u64 {
        let reports = self.serving(queue).filter_map(|relay| relay.report.queues.get(queue));
        reports.flat_map(|report| report.minutes.iter().rev().take(2)).map(|minute| minute.0).sum()
    }

    /// Returns the destination of an event whose `destination` column is `own`, unless a template determines it.
    pub(crate) fn destination<'a>(&'a self, queue: &str, own: Option<&'a str>) -> Option<&'a str> {
        let configured = self.configured.destinations.get(queue).map(String::as_str);
        own.or(configured.filter(|destination| !destination.contains('{')))
    }

    /// Returns whether any running relay has claimed events but has written no heartbeat. The queues of such a
    /// relay are unknown, so it could be serving any queue.
    pub(crate) fn has_relay_without_heartbeat(&self) -> bool {
        self.relays.iter().any(|relay| relay.heartbeat.version.is_none() && relay.is_alive())
    }

    /// Loads the queues that have a stored policy, and those that are waiting for their first worker.
    async fn job_queues(
        &self,
        admin: &dyn AdminStore,
        stored: Vec<JobQueueStats>,
    ) -> Result<BTreeMap<String, JobQueueView>, StoreError> {
        let mut jobs: BTreeMap<_, _> = stored
            .into_iter()
            .map(|stats| (stats.queue.clone(), JobQueueView::new(stats, &self.relays, self.now)))
            .collect();
        for name in self.queues.iter().map(|queue| &queue.queue).chain(&self.configured.job_queues) {
            if !jobs.contains_key(name) && self.awaits_first_worker(admin, name).await? {
                let due_for = self.queue(name).and_then(|queue| queue.oldest_pending_age);
                jobs.insert(name.clone(), JobQueueView::unstored(name, due_for));
            }
        }
        Ok(jobs)
    }

    /// Returns whether a queue without a stored policy is meant for workers. If it is not configured, the only
    /// evidence is the key that jobs get when they are enqueued without one.
    async fn awaits_first_worker(&self, admin: &dyn AdminStore, name: &String) -> Result<bool, StoreError> {
        if self.configured.queues.contains(name) {
            return Ok(self.configured.job_queues.contains(name) && self.serving(name).next().is_none());
        }
        let has_sink = self.relays.iter().any(|relay| relay.serves(name) && relay.jobs_of(name).is_none());
        if has_sink || self.queue(name).is_none_or(|queue| queue.pending == 0) {
            return Ok(false);
        }
        let waiting = EventFilter {
            queue: Some(name.clone()),
            states: vec![EventState::Waiting],
            ..EventFilter::default()
        };
        let sample = admin.find(&waiting, SAMPLE_SIZE, SAMPLE_SIZE).await?;
        Ok(sample.events.iter().any(|event| event.aggregate_type == KEYLESS_JOB_TYPE))
    }

    /// Returns the workers of all job queues.
    pub fn workers(&self) -> Vec<WorkerView> {
        merge_workers(self.jobs.values().flat_map(|queue| &queue.workers))
    }

    /// Returns whether any queue is known to have a sink, from the configuration or from a relay's report.
    pub fn uses_sinks(&self) -> bool {
        self.configured.queues.len() > self.configured.job_queues.len()
            || self.relays.iter().any(|relay| !relay.report.sinks.is_empty())
    }

    /// Returns the queues that are configured, have a job policy, or were served recently. Names can repeat.
    pub(crate) fn known_queues(&self) -> Vec<&str> {
        let reported = self.relays.iter().flat_map(|relay| relay.report.queues.keys());
        let stored = self.jobs.values().filter(|jobs| jobs.is_stored).map(|jobs| &jobs.stats.queue);
        reported.chain(&self.configured.queues).chain(stored).map(String::as_str).collect()
    }

    /// Returns the word for a row of the queue: `job` or `event`.
    pub fn noun(&self, queue: &str) -> &'static str {
        if self.jobs.contains_key(queue) { "job" } else { "event" }
    }

    /// Returns whether the number of the queue's waiting rows is an estimate.
    pub fn is_estimate(&self, queue: &str) -> bool {
        self.estimated.contains(queue)
    }

    /// Formats the number of the queue's waiting rows for a sentence, as `12` or `about 12,000`.
    pub fn waiting_count(&self, queue: &str, count: u64) -> String {
        format!("{}{}", if self.is_estimate(queue) { "about " } else { "" }, number(count))
    }

    /// Returns whether a queue may have more dead letters than its statistics show.
    pub fn is_undercounted(&self, queue: &str) -> bool {
        self.undercounted.contains(queue)
    }

    /// Formats the number of dead letters in one queue or in all, as `12`, or as `10,000+` if there may be more.
    pub fn failed_count(&self, only: Option<&str>) -> String {
        let queues = || self.queues.iter().filter(|stats| only.is_none_or(|only| only == stats.queue));
        let more = if queues().any(|stats| self.is_undercounted(&stats.queue)) { "+" } else { "" };
        format!("{}{more}", number(queues().map(|stats| stats.failed).sum()))
    }

    /// Returns the running relays that serve a queue.
    pub fn serving(&self, queue: &str) -> impl Iterator<Item = &RelayView> {
        self.relays.iter().filter(move |relay| relay.is_alive() && relay.serves(queue))
    }

    /// Returns the time from `start` to this snapshot, or zero if `start` is unknown.
    pub(crate) fn elapsed_since(&self, start: Option<OffsetDateTime>) -> Duration {
        start.map(|then| since(self.now, then)).unwrap_or_default()
    }

    pub fn queue(&self, name: &str) -> Option<&QueueStats> {
        self.queues.iter().find(|queue| queue.queue == name)
    }
}
