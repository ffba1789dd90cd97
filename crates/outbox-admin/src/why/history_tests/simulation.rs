//! A job queue with one worker, whose snapshots have the evidence that the stores and the heartbeats would provide.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::stalls::QueueProgress;
use outbox_runtime::status::{BacklogTrend, JobsReport, MIN_BACKLOG_AGE, RelayReport, RelayView};
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{JobPolicy, JobQueueStats, OutstandingRow, OutstandingWork, QueueStats, RelayHeartbeat};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use time::OffsetDateTime;
use uuid::Uuid;

use crate::status::job_queue::JobQueueView;
use crate::status::view::{Configured, View};

/// A process takes a survey in every tick, and a healthy job runs for one.
pub(super) const TICKS_PER_MINUTE: u64 = 4;
const TICK: Duration = Duration::from_secs(60 / TICKS_PER_MINUTE);

const QUEUE: &str = "mail";
const CONCURRENCY: usize = 20;

/// The jobs that have the scenario's behaviour. A key runs one job at a time, and a tenant two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Part {
    Key,
    Tenant,
    #[default]
    Type,
    OneJob,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Behaviour {
    #[default]
    Succeeds,
    /// All jobs of the part arrive at once, and succeed.
    IsInBurst,
    /// The jobs succeed, but arrive faster than the part may run them.
    IsSlow,
    Hangs,
    /// The number of attempts that fail.
    Fails(u32),
    /// The number of times that the job snoozes for a minute.
    Polls(u64),
    /// The worker has no handler for the job, or shuts down during each run.
    IsReturned,
    IsNeverClaimed,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scenario {
    pub(super) part: Part,
    pub(super) behaviour: Behaviour,
    /// Whether many healthy jobs arrive within the first two minutes.
    pub(super) has_burst: bool,
    /// Whether no other jobs arrive.
    pub(super) is_quiet: bool,
    /// Whether the worker runs only every ten minutes, with the `alert_after_waiting` that the guides advise.
    pub(super) has_cron_worker: bool,
}

/// All times are ticks.
#[derive(Clone, Copy, Default)]
struct Job {
    seq: u64,
    behaviour: Behaviour,
    has_key: bool,
    created_at: u64,
    due_at: u64,
    running_since: Option<u64>,
    /// The number of runs that have ended, and the ends of the first and the latest.
    runs: u32,
    first_end: u64,
    last_end: u64,
}

pub(super) struct Simulation {
    scenario: Scenario,
    random: StdRng,
    now: u64,
    last_seq: u64,
    jobs: Vec<Job>,
    last_success: Option<u64>,
    trend: Option<BacklogTrend>,
}

impl Simulation {
    pub(super) fn new(scenario: Scenario, seed: u64) -> Self {
        let random = StdRng::seed_from_u64(seed);
        Self { scenario, random, now: 0, last_seq: 0, jobs: Vec::new(), last_success: None, trend: None }
    }

    /// Advances the time by one tick, and returns the snapshot that a command would then load.
    pub(super) fn tick(&mut self) -> View {
        self.now += 1;
        self.finish_runs();
        self.enqueue();
        // With `--once`, the worker keeps running until no job is left.
        let has_worker = !self.scenario.has_cron_worker || self.now.is_multiple_of(10 * TICKS_PER_MINUTE);
        if has_worker {
            self.start_runs(if self.scenario.has_cron_worker { usize::MAX } else { CONCURRENCY });
        }
        self.snapshot(has_worker)
    }

    fn enqueue(&mut self) {
        let Scenario { part, behaviour, has_burst, is_quiet, .. } = self.scenario;
        let own = match (part, behaviour, self.now) {
            (Part::OneJob, _, now) => u64::from(now == 2),
            (_, Behaviour::IsInBurst, 1) => self.random.random_range(80..200),
            (_, Behaviour::IsInBurst, now) => u64::from(now.is_multiple_of(5)),
            (_, Behaviour::IsSlow, _) => self.random.random_range(2..=4) * self.max_per_key() as u64,
            _ => self.random.random_range(1..=2),
        };
        let burst = if has_burst && self.now <= 8 { self.random.random_range(40..120) } else { 0 };
        let others = if is_quiet { 0 } else { self.random.random_range(0..8) } + burst;
        let has_key = matches!(part, Part::Key | Part::Tenant);
        for (count, behaviour, has_key) in [(own, behaviour, has_key), (others, Behaviour::Succeeds, false)] {
            for _ in 0..count {
                self.last_seq += 1;
                let (seq, created_at, due_at) = (self.last_seq, self.now, self.now);
                self.jobs.push(Job { seq, behaviour, has_key, created_at, due_at, ..Job::default() });
            }
        }
    }

    fn finish_runs(&mut self) {
        let (now, before) = (self.now, self.jobs.len());
        self.jobs.retain_mut(|job| {
            let delay = match job.behaviour {
                _ if job.running_since.is_none() => return true,
                Behaviour::Hangs => return true,
                Behaviour::Fails(count) if job.runs < count => 6_u64.pow(job.runs.min(4)),
                Behaviour::Polls(count) if u64::from(job.runs) < count => TICKS_PER_MINUTE,
                Behaviour::IsReturned => 1,
                _ => return false,
            };
            job.first_end = if job.runs == 0 { now } else { job.first_end };
            (job.runs, job.last_end, job.due_at, job.running_since) = (job.runs + 1, now, now + delay, None);
            true
        });
        self.last_success = if self.jobs.len() < before { Some(now) } else { self.last_success };
    }

    fn max_per_key(&self) -> usize {
        if self.scenario.part == Part::Tenant { 2 } else { 1 }
    }

    /// Returns whether the job keeps others of its part from starting. A retry holds an ordering key, but no slot of a tenant.
    fn holds_key(&self, job: &Job) -> bool {
        job.has_key && (job.running_since.is_some() || self.scenario.part == Part::Key && job.runs > 0)
    }

    fn start_runs(&mut self, concurrency: usize) {
        let mut free = concurrency - self.jobs.iter().filter(|job| job.running_since.is_some()).count();
        let mut holders = self.jobs.iter().filter(|job| self.holds_key(job)).count();
        let mut order: Vec<_> = (0..self.jobs.len()).collect();
        order.sort_by_key(|index| self.jobs[*index].due_at);
        for index in order {
            let job = self.jobs[index];
            let needs_slot = job.has_key && !self.holds_key(&job);
            let is_claimable = job.running_since.is_none()
                && job.due_at <= self.now
                && job.behaviour != Behaviour::IsNeverClaimed;
            if free > 0 && is_claimable && (!needs_slot || holders < self.max_per_key()) {
                (free, holders) = (free - 1, holders + usize::from(needs_slot));
                self.jobs[index].running_since = Some(self.now);
            }
        }
    }

    fn row(job: &Job, ticks: u64) -> OutstandingRow {
        let mut row = OutstandingRow::default();
        let key = if job.has_key { ("Account", 7) } else { (KEYLESS_JOB_TYPE, job.seq) };
        (row.id, row.key) = (Some(Uuid::from_u128(job.seq.into())), (key.0.to_owned(), key.1.to_string()));
        row.age = TICK * u32::try_from(ticks).unwrap();
        row
    }

    fn waiting(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.running_since.is_none() && job.due_at <= self.now)
    }

    /// Does what `outstanding.sql` does.
    fn outstanding(&self) -> OutstandingWork {
        let (now, mut kinds) = (self.now, BTreeMap::<_, Vec<_>>::new());
        let mut add =
            |kind: &'static str, job: &Job, ticks| kinds.entry(kind).or_default().push((ticks, *job));
        let head = self.jobs.iter().find(|job| self.scenario.part == Part::Key && self.holds_key(job));
        for job in self.waiting() {
            match (job.runs, job.has_key, head) {
                (1.., ..) => add("due", job, now - job.due_at),
                (_, false, _) => add("ready", job, now - job.created_at),
                (_, true, None) => add("unblocked", job, now - job.created_at),
                (_, true, Some(head)) => {
                    add("blocked", job, now - job.created_at);
                    let kind = if head.running_since.is_some() { "running_blocker" } else { "other_blocker" };
                    let since =
                        if head.runs > 0 { head.first_end } else { head.running_since.unwrap_or(now) };
                    add(kind, head, now - since.max(job.created_at));
                }
            }
        }
        for job in self.jobs.iter().filter(|job| job.runs > 0) {
            match job.behaviour {
                Behaviour::Fails(_) => {
                    add("retried", job, job.running_since.unwrap_or(now) - job.first_end);
                    add("failed", job, now - job.last_end);
                }
                Behaviour::IsReturned => add("returned", job, job.last_end - job.first_end),
                _ => add("polling", job, job.last_end - job.first_end),
            }
        }
        let mut rows =
            Vec::from_iter(self.last_success.map(|at| ("delivered", Self::row(&Job::default(), now - at))));
        for (kind, mut found) in kinds {
            found.sort_by_key(|(ticks, _)| *ticks);
            let (several, row) =
                (OutstandingWork::SEVERAL as usize - 1, |(ticks, job): &(u64, Job)| Self::row(job, *ticks));
            match kind {
                "failed" => rows.extend(found.get(several).map(|one| ("several_failed", row(one)))),
                "retried" => {
                    rows.extend(found.iter().rev().nth(several).map(|one| ("several_retried", row(one))));
                }
                _ => {}
            }
            let mut oldest = row(found.last().unwrap());
            oldest.count = found.len() as u64;
            rows.push((kind, oldest));
        }
        OutstandingWork::from_rows(rows.into_iter().map(|(kind, row)| (kind.to_owned(), row)).collect())
    }

    fn snapshot(&mut self, has_worker: bool) -> View {
        let now = OffsetDateTime::UNIX_EPOCH + TICK * u32::try_from(self.now).unwrap();
        let age = |job: &Job| TICK * u32::try_from(self.now - job.due_at).unwrap();
        let mut policy = JobPolicy::default();
        policy.alert_after_waiting = self.scenario.has_cron_worker.then_some(Duration::from_mins(30));
        let mut jobs = JobQueueStats::new(QUEUE.to_owned(), Some(policy), Vec::new());
        let runs = || self.jobs.iter().filter_map(|job| Some(Self::row(job, self.now - job.running_since?)));
        jobs.running = runs().count() as u64;
        jobs.longest_run = runs().max_by_key(|run| run.age).and_then(|run| Some((run.id?, run.age)));
        jobs.due_for = self.waiting().filter(|job| !job.has_key).map(age).max();
        let stats = QueueStats {
            queue: QUEUE.to_owned(),
            pending: self.jobs.len() as u64 - jobs.running,
            processing: jobs.running,
            oldest_pending_age: self.waiting().map(age).max(),
            ..QueueStats::default()
        };

        let mut heartbeat =
            RelayHeartbeat::new("worker".to_owned(), "host".to_owned(), OffsetDateTime::UNIX_EPOCH);
        (heartbeat.version, heartbeat.has_stopped) = (Some("1".to_owned()), !has_worker);
        let mut report = RelayReport::default();
        report.is_worker = true;
        report.queues.entry(QUEUE.to_owned()).or_default().jobs = Some(JobsReport::default());
        report.observations.backlogs.extend(self.trend.map(|trend| (QUEUE.to_owned(), trend)));
        let relays = vec![RelayView { heartbeat, report }];

        let mut progress = QueueProgress::new(&stats, self.outstanding(), Some(&jobs), None, &relays, now);
        if progress.needs_count(now) {
            let size = self.waiting().filter(|job| age(job) >= MIN_BACKLOG_AGE).count();
            progress.record_count(Some(size as u64), Duration::ZERO, now);
        }
        self.trend = progress.backlog;

        let configured = Configured {
            policies: Vec::new(),
            endpoint_feeds: Vec::new(),
            source: None,
            queues: Vec::new(),
            job_queues: Vec::new(),
            destinations: BTreeMap::new(),
            schedules: BTreeMap::new(),
            sweep_interval: TICK,
        };
        let jobs = BTreeMap::from([(QUEUE.to_owned(), JobQueueView::new(jobs, &relays, now))]);
        let mut view = View { now, queues: vec![stats], jobs, relays, ..View::empty(configured) };
        view.survey.queues.insert(QUEUE.to_owned(), progress);
        view.survey.find_stalls(&BTreeMap::new());
        view
    }
}
