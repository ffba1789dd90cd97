//! Loads the evidence about all queues, schedules and adopted tables, and applies the rules to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outbox_store::adoption::Adoption;
use outbox_store::limits::LimitedQueue;
use outbox_store::routing::EndpointCounts;
use outbox_store::{AdminStore, JobQueueStats, OutstandingWork, QueueStats, Store, StoreError};
use time::OffsetDateTime;

use super::counts::Counter;
use super::endpoints::{EndpointProgress, EndpointReader};
use super::lines::LineProgress;
use super::progress::{AlertLimits, QueueProgress};
use super::rules::{self, MIN_TIME_WITHOUT_SUCCESS, Stall, Symptom};
use super::source::{OwnSource, SourceProgress};
use super::tables::{self, TableCheck};
use crate::schedule::{ScheduleSummary, Snapshot};
use crate::status::{
    FirstRow, Observations, RelayView, ScheduleState, ScheduleView, SinkReport, UnsettledCount,
};

/// The number of audit log entries that are searched for the end of a pause.
const MAX_SEARCHED_ACTIONS: u32 = 1000;

/// About this many processes repeat a count that is due, because the others see its result only after a heartbeat.
const COUNTING_PROCESSES: f64 = 3.0;

/// The kind of program that takes a survey.
#[derive(Clone, Copy, Debug)]
pub enum Caller<'a> {
    /// A running relay or worker. It counts backlogs and inspects adopted tables, and publishes the results.
    Process {
        /// The queues that it serves, which it may not have reported yet.
        queues: &'a BTreeSet<String>,
        table_check: Option<TableCheck>,
    },
    /// A command or page that must respond quickly. It uses the published results.
    Operator,
}

/// What the caller has already read.
pub struct Subjects<'a> {
    pub queues: &'a [QueueStats],
    pub jobs: &'a [JobQueueStats],
    pub processes: &'a [RelayView],
    /// The schedules of the caller's configuration. Stored schedules are always included.
    pub schedules: &'a BTreeMap<String, ScheduleSummary>,
    pub source: OwnSource<'a>,
}

/// The progress of the whole outbox, and the work that has stalled.
#[derive(Debug, Default)]
pub struct Survey {
    pub queues: BTreeMap<String, QueueProgress>,
    pub limits: Vec<LimitedQueue>,
    /// The schedules that have not been removed.
    pub schedules: Vec<ScheduleView>,
    pub stalls: Vec<Stall>,
    /// The work that is held up, but has not stalled, for example because its deadline has not passed.
    pub delays: Vec<Stall>,
    /// The endpoints by their `queue` column, if any queue delivers to endpoints.
    pub endpoint_counts: Vec<EndpointCounts>,
    /// The adopted tables whose rows do not reach the outbox.
    pub tables: Vec<Adoption>,
    pub source: Option<SourceProgress>,
    /// The part of the next heartbeat that later surveys build on.
    pub observations: Observations,
}

impl Survey {
    /// The names that the audit log uses for the start and the end of a pause.
    pub const PAUSE_ACTION: &str = "pause";
    pub const RESUME_ACTION: &str = "resume";

    /// Reads the evidence, and finds the stalls.
    pub async fn take(
        store: &dyn Store,
        subjects: Subjects<'_>,
        caller: Caller<'_>,
    ) -> Result<Self, StoreError> {
        let mut survey = Self::default();
        let admin = store.admin();
        let Subjects { queues, jobs, processes, schedules, source } = subjects;
        survey.source = SourceProgress::of(source, processes);
        survey.limits = admin.limits().await?;
        let snapshot = Snapshot::read(store.schedules()).await?;
        let now = snapshot.now;
        survey.schedules = ScheduleView::all(schedules, processes, &snapshot);
        survey.schedules.retain(|schedule| schedule.state != ScheduleState::Removed);
        let (own_queues, table_check) = match caller {
            Caller::Process { queues, table_check } => (Some(queues), table_check),
            Caller::Operator => (None, None),
        };
        let running = processes.iter().filter(|process| process.is_alive()).count();
        let may_count = own_queues.is_some() && rand::random::<f64>() * (running as f64) < COUNTING_PROCESSES;
        let mut endpoints = EndpointReader { store, admin, processes, now, counts: None };
        for stats @ QueueStats { queue, pending, processing, paused, .. } in queues {
            let has_endpoints = RelayView::sink_kind(processes, queue) == Some(SinkReport::ENDPOINTS);
            let has_work = pending + processing > 0 && !paused;
            let work = match has_work {
                true => admin.outstanding(queue, &RelayView::successes(processes, queue)).await?,
                false => OutstandingWork::default(),
            };
            let jobs = jobs.iter().find(|jobs| jobs.queue == *queue);
            let limited = survey.limits_of(queue);
            let mut progress = QueueProgress::new(stats, work, jobs, limited, processes, now);
            if jobs.is_none() && own_queues.is_some_and(|own| own.contains(queue)) {
                progress.unserved_for = None;
            }
            if has_endpoints {
                let idle = progress.since_success.unwrap_or(Duration::MAX);
                let mut found =
                    endpoints.read(stats, (idle >= MIN_TIME_WITHOUT_SUCCESS).then_some(idle)).await?;
                survey.observations.endpoints.extend(found.summary.map(|summary| (queue.clone(), summary)));
                let mut idle_line = None;
                if has_work && found.summary.is_some() {
                    (found.lines, idle_line) =
                        LineProgress::read(store, admin, queue, processes, now).await?;
                }
                survey.observations.idle_lines.insert(queue.clone(), idle_line);
                if found.summary.is_none() && own_queues.is_none() {
                    let mut live = processes.iter().filter(|process| process.is_alive());
                    found.summary =
                        live.find_map(|process| process.report.observations.endpoints.get(queue)).copied();
                }
                progress.endpoints = Some(found);
                // Leave out the time for which deliveries have waited for a failing endpoint.
                progress.unserved_for =
                    progress.unserved_for.min(progress.oldest_waiting(true).map(|row| row.age));
            }
            if let Some(ready) = &progress.work.ready
                && processes.iter().any(|process| process.is_alive() && process.serves(queue))
            {
                let earlier =
                    processes.iter().filter_map(|process| process.report.observations.first_rows.get(queue));
                survey
                    .observations
                    .first_rows
                    .insert(queue.clone(), FirstRow::observe(ready.seq, earlier, now));
            }
            survey.queues.insert(queue.clone(), progress);
        }
        survey.endpoint_counts = endpoints.counts.unwrap_or_default();
        let counter = Counter::new(admin, may_count, now);
        survey.observations.backlogs = counter.backlogs(&mut survey.queues).await?;
        survey.observations.unsettled = counter.unsettled(queues, processes).await?;
        let paused = queues.iter().filter(|queue| queue.paused);
        let mut enabled_for = paused.map(|queue| (queue.queue.clone(), Duration::ZERO)).collect();
        survey.find_stalls(&enabled_for);
        // Most surveys find nothing, and can do without these queries.
        if !survey.stalls.is_empty() || own_queues.is_none() && !survey.delays.is_empty() {
            add_operator_delays(admin, now, &mut enabled_for).await?;
            survey.find_stalls(&enabled_for);
        }
        let adoptions = store.adoptions();
        (survey.tables, survey.observations.tables) =
            tables::inspect(adoptions, processes, now, may_count, table_check).await?;
        Ok(survey)
    }

    /// `enabled_for` has the time since an operator last held up each queue, if that is known.
    pub fn find_stalls(&mut self, enabled_for: &BTreeMap<String, Duration>) {
        let enabled_for = |queue: &str| enabled_for.get(queue).copied().unwrap_or(Duration::MAX);
        let (mut stalls, mut delays) = (Vec::new(), Vec::new());
        for (queue, progress) in &self.queues {
            let found = rules::of_queue(queue, progress, enabled_for(queue));
            delays.extend(rules::delays(queue, progress, enabled_for(queue), &found));
            stalls.extend(found);
        }
        stalls.extend(self.schedules.iter().flat_map(|schedule| {
            let queue = &schedule.definition.queue;
            rules::of_schedule(schedule, self.alert_limits(queue), enabled_for(queue))
        }));
        (self.stalls, self.delays) = (stalls, delays);
    }

    /// Removes the time that deliveries spend waiting for their endpoints from the age of each queue's oldest event.
    pub fn discount_endpoint_waits(&self, queues: &mut [QueueStats]) {
        for stats in queues.iter_mut().filter(|stats| !stats.paused) {
            if self.endpoints(&stats.queue).is_some_and(|all| all.sink_down_for.is_none()) {
                let backlog = self.queues[&stats.queue].oldest_waiting(true).map(|row| row.age);
                stats.oldest_pending_age = stats.oldest_pending_age.min(backlog);
            }
        }
    }

    /// Returns what is known about a queue's endpoints, if it delivers to any.
    pub fn endpoints(&self, queue: &str) -> Option<&EndpointProgress> {
        self.queues.get(queue)?.endpoints.as_ref()
    }

    pub fn alert_limits(&self, queue: &str) -> AlertLimits {
        self.queues.get(queue).map(|progress| progress.limits).unwrap_or_default()
    }

    /// Returns the stalls of a queue, of its keys, and of the schedules that write to it.
    pub fn stalls_of<'s>(&'s self, queue: &'s str) -> impl Iterator<Item = &'s Stall> {
        self.stalls.iter().filter(move |stall| stall.queue == queue)
    }

    /// Returns the queue's stall that has this symptom.
    pub fn stall<'s>(&'s self, queue: &'s str, symptom: Symptom) -> Option<&'s Stall> {
        self.stalls_of(queue).find(|stall| stall.symptom == symptom)
    }

    /// Returns the stalls of a queue, followed by its delays.
    pub fn holdups_of<'s>(&'s self, queue: &'s str) -> impl Iterator<Item = &'s Stall> {
        self.stalls_of(queue).chain(self.delays.iter().filter(move |delay| delay.queue == queue))
    }

    /// Returns the queue's stall or delay that has this symptom.
    pub fn holdup<'s>(&'s self, queue: &'s str, symptom: Symptom) -> Option<&'s Stall> {
        self.holdups_of(queue).find(|stall| stall.symptom == symptom)
    }

    /// Returns the limits of a queue that has any.
    pub fn limits_of(&self, queue: &str) -> Option<&LimitedQueue> {
        self.limits.iter().find(|limited| limited.queue == queue)
    }

    /// Returns a recent count of a queue's rows, if its statistics are an estimate.
    pub fn unsettled_count(&self, queue: &str) -> Option<UnsettledCount> {
        self.observations.unsettled.get(queue).copied()
    }

    /// Returns the size of each backlog, or `None` if it has no recent count.
    pub(crate) fn backlog_sizes(&self, now: OffsetDateTime) -> impl Iterator<Item = (String, Option<u64>)> {
        let backlogs = self.queues.iter().filter(|(_, progress)| progress.has_backlog());
        backlogs
            .map(move |(queue, progress)| (queue.clone(), progress.backlog.and_then(|trend| trend.size(now))))
    }

    /// Returns the duration of the queue's longest stall.
    pub fn stalled_for(&self, queue: &str) -> Option<Duration> {
        self.stalls_of(queue).map(|stall| stall.duration).max()
    }
}

/// Adds the queues that a running action holds or that were resumed. Work does not stall while an operator holds it back.
async fn add_operator_delays(
    admin: &dyn AdminStore,
    now: OffsetDateTime,
    enabled_for: &mut BTreeMap<String, Duration>,
) -> Result<(), StoreError> {
    let holds = admin.holds().await?.into_iter().filter(|hold| hold.is_running);
    enabled_for.extend(holds.map(|hold| (hold.queue, Duration::ZERO)));
    // The log starts with the newest entry. Resuming a queue that is not paused must not hide its stall.
    let mut resumed_at = BTreeMap::new();
    for action in admin.actions(MAX_SEARCHED_ACTIONS).await? {
        if action.what == Survey::RESUME_ACTION {
            resumed_at.insert(action.filter, action.at);
        } else if action.what == Survey::PAUSE_ACTION
            // An entry from a clock that was ahead must not hide stalls until the clock has caught up.
            && let Some(Ok(since)) = resumed_at.get(&action.filter).map(|at| Duration::try_from(now - *at))
        {
            enabled_for.entry(action.filter).or_insert(since);
        }
    }
    Ok(())
}
