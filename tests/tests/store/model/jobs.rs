//! Runs one randomised case in which workers claim jobs.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::jobs::poison::SUSPECT_LOST_COUNT;
use outbox_store::jobs::{JobReport, JobStatus, JobToken, JobsClaimed, LeasedJob, Reply};
use outbox_store::limits::QueueLimits;
use outbox_store::stored_error::SNOOZED;
use outbox_store::{Claimed, JobPolicy, Ordering, RetryPolicy};
use outbox_tests::contract::{Available, Row, When, Writer};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::case::{Case, STEADY_STEPS};
use super::leases::Leases;
use super::locks::MAX_CLAIMS_BESIDE_LOCKS;
use super::progress::{self, Progress};
use super::reference::{QUEUES, State};
use crate::jobs::worker::{ACK, HOUR, MAX_BUSY_CLAIMS, REQUEUE, SNOOZE, Worker, nack};

/// The number of rows that a small claim scans at first.
const FIRST_WINDOW: u32 = 16;

/// A transaction that has called `outbox_ack` but has not ended.
struct OpenAck {
    writer: Box<dyn Writer>,
    token: JobToken,
    seq: i64,
}

struct JobCase<'a> {
    case: Case<'a>,
    /// One worker for each relay of the case, on the same store and queue. The relays only sweep.
    workers: Vec<Worker>,
    leases: Leases,
    /// Every token that a claim has returned.
    tokens: Vec<JobToken>,
    open_acks: Vec<OpenAck>,
    committed_sql_acks: usize,
}

/// Runs random steps, then drains the queues and compares the database with the model.
pub(super) async fn run(case: Case<'_>) {
    let policy = JobPolicy::from_parts(&case.policy, RetryPolicy::default());
    let mut workers = Vec::new();
    for relay in &case.relays {
        let mut worker = Worker::declare(Arc::clone(&relay.store), &relay.policy.name, &policy).await;
        if policy.ordering == Ordering::None {
            // Manual changes treat a queue as ordered until its first claim.
            worker.expect([]).await;
        }
        workers.push(worker);
    }
    let leases = Leases::new((*case.policy).clone());
    let mut jobs =
        JobCase { case, workers, leases, tokens: Vec::new(), open_acks: Vec::new(), committed_sql_acks: 0 };
    if jobs.case.is_steady {
        return jobs.run_steady().await;
    }
    jobs.change_key_limit().await;
    if jobs.case.rng.random_bool(0.15) {
        jobs.case.insert_backlog(FIRST_WINDOW).await;
    }
    let manual_share = if jobs.case.rng.random_bool(0.6) { 0.15 } else { 0.0 };
    for _ in 0..jobs.case.rng.random_range(15..60) {
        if jobs.case.rng.random_bool(manual_share) {
            let locked: Vec<_> = jobs.open_acks.iter().map(|open| open.seq).collect();
            jobs.case.change_manually(&locked).await;
            jobs.leases.forget_undone_acks(&jobs.case.model);
        }
        jobs.case.maybe_override_limits().await;
        jobs.step().await;
        jobs.case.compare_ages().await;
    }
    jobs.finish().await;
}

impl JobCase<'_> {
    /// Lets the first worker claim one job after each step, often with an ack.
    async fn run_steady(mut self) {
        for _ in 0..STEADY_STEPS {
            match self.case.rng.random_range(0..10) {
                0..3 => self.case.insert().await,
                3..9 => self.step().await,
                _ => {
                    self.case.disturb(&Vec::from_iter(self.open_acks.iter().map(|open| open.seq))).await;
                    self.leases.forget_undone_acks(&self.case.model);
                }
            }
            if let Some(token) = self.pick_token().filter(|_| self.case.rng.random_bool(0.7)) {
                self.ack_and_claim(0, &[token]).await;
            } else {
                self.claim(0, 1, false).await;
            }
            self.claim(0, 1, false).await;
            self.case.compare_ages().await;
        }
        self.finish().await;
    }

    /// Sometimes lets the application cancel or reschedule jobs, and claims both before and after its transaction ends.
    async fn change_jobs(&mut self) {
        let Some(changes) = self.case.begin_job_changes().await else { return };
        let worker = self.case.rng.random_range(0..self.workers.len());
        if !self.case.locked_keys.is_empty() {
            self.claim(worker, 20, false).await;
        }
        self.case.end_job_changes(changes).await;
        if self.case.rng.random() {
            while self.claim(worker, 20, false).await {}
        }
    }

    async fn step(&mut self) {
        self.change_jobs().await;
        match self.case.rng.random_range(0..100) {
            0..2 if self.open_acks.is_empty() => self.case.fan_out().await,
            2..7 if !self.case.has_plain_jobs => {
                self.case.request_unique_jobs().await;
                if self.case.rng.random() {
                    self.claim(0, 20, false).await;
                }
            }
            0..14 => self.case.insert().await,
            14 if self.open_acks.is_empty() => self.case.rewrite_table().await,
            15 if self.case.rng.random() => self.change_key_limit().await,
            15 => self.case.change_limits().await,
            16..19 => self.case.begin().await,
            19..24 => self.case.end_transaction().await,
            24..46 => self.claim_any().await,
            46..54 => self.ack_and_claim_any().await,
            54..66 => self.report_any().await,
            66..72 => self.begin_sql_ack().await,
            72..76 => self.end_sql_ack().await,
            76..81 => self.expire(0.6).await,
            81..85 => self.sweep().await,
            85..87 => self.make_suspect().await,
            87..94 => self.case.make_due().await,
            94..96 => {
                let paused = !self.case.paused && self.case.rng.random_bool(0.3);
                self.case.pause(paused).await;
            }
            96..98 => self.case.retry_or_discard().await,
            _ => self.case.compare().await,
        }
    }

    /// Gives an unordered queue a random `max_in_flight_per_key`, or none. A new policy also replaces the other limits.
    async fn change_key_limit(&mut self) {
        if self.case.policy.ordering == Ordering::None {
            self.case.set_limits(QueueLimits::default()).await;
            let mut policy = JobPolicy::from_parts(&self.case.policy, RetryPolicy::default());
            policy.max_in_flight_per_key = self
                .case
                .rng
                .random_bool(if self.case.has_plain_jobs { 0.2 } else { 0.7 })
                .then(|| self.case.rng.random_range(1..4));
            self.case.log_step(format!("max_in_flight_per_key: {:?}", policy.max_in_flight_per_key));
            self.leases.max_per_key = policy.max_in_flight_per_key;
            for worker in &mut self.workers {
                worker.replace_policy(&policy).await;
            }
        }
        self.case.change_limits().await;
    }

    fn is_locked(&self, token: JobToken) -> bool {
        self.open_acks.iter().any(|open| open.token == token)
    }

    async fn claim_any(&mut self) {
        let rng = &mut self.case.rng;
        let (worker, max) =
            (rng.random_range(0..self.workers.len()), [1, 1, 2, 4, 20, 500][rng.random_range(0..6)]);
        let defer_suspects = rng.random_bool(0.2);
        let transaction = self.case.lock_rows().await;
        self.claim(worker, max, defer_suspects).await;
        self.case.unlock_rows(transaction).await;
    }

    /// Claims jobs and checks the result against the model. Returns whether any job was claimed.
    async fn claim(&mut self, worker: usize, max: usize, defer_suspects: bool) -> bool {
        let queue = self.workers[worker].policy.name.clone();
        self.case.log_step(format!("worker {worker} claims up to {max}, defer_suspects: {defer_suspects}"));
        for claims in 0..MAX_BUSY_CLAIMS {
            let requests = self.case.read_requests().await;
            let before = if defer_suspects { self.case.h.rows().await } else { Vec::new() };
            let admitted = self.case.admitted(&queue).min(max);
            let claimed = self.workers[worker].try_claim(max, defer_suspects).await;
            self.case.record_merges(&requests).await;
            if defer_suspects {
                self.record_deferrals(&queue, &before).await;
            }
            match claimed {
                JobsClaimed::Nothing(Claimed::Busy)
                    if self.case.locked_keys.is_empty() || claims < MAX_CLAIMS_BESIDE_LOCKS => {}
                JobsClaimed::Nothing(Claimed::Paused) if self.case.paused => return false,
                JobsClaimed::Nothing(Claimed::Held | Claimed::Empty { .. } | Claimed::Busy)
                    if !self.case.paused =>
                {
                    let left = self.claimable(&queue);
                    assert!(left.is_empty(), "{claimed:?}, but {left:?} can run: {}", self.case.dump().await);
                    return false;
                }
                JobsClaimed::Limited(_) if !self.case.paused && admitted == 0 => return false,
                JobsClaimed::Jobs(jobs) if !self.case.paused && (1..=admitted).contains(&jobs.len()) => {
                    assert!(
                        !defer_suspects || jobs.iter().all(|job| job.event.lost_count < SUSPECT_LOST_COUNT)
                    );
                    self.record_leases(&queue, &jobs).await;
                    return true;
                }
                other => panic!("unexpected claim result {other:?}"),
            }
        }
        panic!("the queue is still busy: {}", self.case.dump().await);
    }

    /// Returns the jobs that a claim must not leave behind.
    fn claimable(&self, queue: &str) -> Vec<i64> {
        let mut seqs = self.leases.claimable(&self.case.model, queue);
        seqs.retain(|seq| !self.case.locked_keys.contains(&self.case.model.rows[seq].key));
        seqs
    }

    async fn record_leases(&mut self, queue: &str, jobs: &[LeasedJob]) {
        let bytes: usize = jobs.iter().map(|job| job.event.payload.len()).sum();
        assert!(
            jobs.len() == 1 || bytes as u64 <= self.case.policy.batch_bytes,
            "the claim has {bytes} bytes"
        );
        for job in jobs {
            self.case.log_step(format!("  job {} as {}", job.event.seq, job.token.claim));
            self.leases.leased(&mut self.case.model, queue, job);
            self.case.record_admission(queue, Some(job.token.claim), 1);
            self.tokens.push(job.token);
        }
        self.check_priorities(queue, jobs).await;
    }

    /// Claims first, because a store combines acks with a claim only while it expects more jobs.
    async fn ack_and_claim_any(&mut self) {
        let worker = self.case.rng.random_range(0..self.workers.len());
        self.claim(worker, 1, false).await;
        let count = [1, 1, 2, 5][self.case.rng.random_range(0..4)];
        let tokens: Vec<_> = (0..count).filter_map(|_| self.pick_token()).collect();
        if !tokens.is_empty() {
            self.ack_and_claim(worker, &tokens).await;
        }
    }

    /// Checks the replies and the jobs against the model. Returns whether any job was claimed.
    async fn ack_and_claim(&mut self, worker: usize, tokens: &[JobToken]) -> bool {
        let queue = self.workers[worker].policy.name.clone();
        let summary: Vec<_> = tokens.iter().map(|token| token.claim).collect();
        self.case.log_step(format!("worker {worker} acks {summary:?} and claims"));
        let requests = self.case.read_requests().await;
        let (replies, jobs) = self.workers[worker].ack_and_claim(tokens).await;
        let is_busy = replies.iter().any(|reply| reply.status == JobStatus::Busy);
        self.check_replies(&tokens.iter().map(|&token| (token, ACK)).collect::<Vec<_>>(), replies);
        self.case.record_merges(&requests).await;
        let admitted =
            if is_busy || self.case.paused { 0 } else { self.case.admitted(&queue).min(tokens.len()) };
        assert!(jobs.len() <= admitted, "{} jobs started, but only {admitted} may", jobs.len());
        if !jobs.is_empty() {
            self.record_leases(&queue, &jobs).await;
        }
        !jobs.is_empty()
    }

    /// Asserts that a claim has left no ready job that could run and has a higher, positive priority.
    async fn check_priorities(&mut self, queue: &str, jobs: &[LeasedJob]) {
        let seqs = jobs.iter().map(|job| job.event.seq.to_string()).collect::<Vec<_>>().join(", ");
        let priority = match self.case.policy.ordering {
            Ordering::Key => "CASE aggregate_type WHEN 'outbox-job' THEN priority ELSE 0 END",
            Ordering::None => "priority",
        };
        let skipped = format!(
            "SELECT CAST(seq AS text) FROM outbox_tasks
             WHERE queue = '{queue}' AND status = 'PENDING' AND available_at IS NULL AND {priority} > 0
               AND {priority} > (SELECT min({priority}) FROM outbox_tasks WHERE seq IN ({seqs}))"
        );
        let skipped = self.case.h.texts(&skipped).await;
        let mut claimable = self.claimable(queue);
        claimable.retain(|seq| skipped.contains(&seq.to_string()));
        assert!(claimable.is_empty(), "the urgent jobs {claimable:?} were skipped");
    }

    /// Finds the jobs that a claim has snoozed. Extends their delay, so that only the test makes them due.
    async fn record_deferrals(&mut self, queue: &str, before: &[Row]) {
        for row in self.case.h.rows().await {
            let is_snoozed = row.status == "PENDING"
                && row.available != Available::Parked
                && row.last_error.as_deref() == Some(SNOOZED);
            let (operation, entry) = (self.case.model.operation(), self.case.model.entry(row.seq));
            if is_snoozed && entry.state == State::Pending && !before.contains(&row) {
                assert!(entry.lost_count >= SUSPECT_LOST_COUNT.into(), "job {} is no suspect", row.seq);
                entry.state = State::Waiting;
                entry.ages.snooze(operation);
                self.case.record_admission(queue, None, 1);
                self.case.log_step(format!("  job {} is deferred", row.seq));
                self.case.h.park(row.seq, When::In(HOUR), Some(SNOOZED)).await;
            }
        }
    }

    /// Raises a job's `lost_count`, because few cases are long enough to lose the same job twice.
    async fn make_suspect(&mut self) {
        let claimable = self.leases.claimable(&self.case.model, QUEUES[0]);
        let Some(&seq) = claimable.choose(&mut self.case.rng) else { return };
        self.case.log_step(format!("job {seq} becomes a suspect"));
        let (operation, entry) = (self.case.model.operation(), self.case.model.entry(seq));
        if entry.lost_count < SUSPECT_LOST_COUNT.into() {
            entry.ages.fail(operation);
        }
        entry.lost_count = SUSPECT_LOST_COUNT.into();
        self.case.h.set_counts(seq, entry.retry_count, entry.lost_count).await;
    }

    /// Usually picks the token of an active lease. Otherwise the token may be stale or mix two jobs.
    fn pick_token(&mut self) -> Option<JobToken> {
        let rng = &mut self.case.rng;
        match rng.random_range(0..20) {
            0 => Some(JobToken::new(self.tokens.choose(rng)?.id, self.tokens.choose(rng)?.claim)),
            1..4 => self.tokens.choose(rng).copied(),
            _ => self.leases.active.choose(rng).map(|lease| lease.token),
        }
    }

    async fn report_any(&mut self) {
        let mut reports = Vec::new();
        for _ in 0..[1, 1, 2, 5][self.case.rng.random_range(0..4)] {
            let report = match self.case.rng.random_range(0..14) {
                0..4 => ACK,
                4..7 => JobReport::Heartbeat,
                7 | 8 => nack(false),
                9 => nack(true),
                10 => SNOOZE,
                11 => JobReport::RequestedSnooze { delay: Some(HOUR) },
                12 => JobReport::RequestedSnooze { delay: Some(Duration::ZERO) },
                _ => REQUEUE,
            };
            reports.extend(self.pick_token().map(|token| (token, report)));
        }
        self.report(&reports).await;
    }

    /// Sends a batch of reports through any store, and checks the replies.
    async fn report(&mut self, reports: &[(JobToken, JobReport)]) {
        let jobs = self.workers.choose(&mut self.case.rng).expect("there are workers").jobs();
        let summary: Vec<_> = reports.iter().map(|(token, report)| (token.claim, report)).collect();
        self.case.log_step(format!("reports {summary:?}"));
        let replies = jobs.report(reports).await.expect("report");
        self.check_replies(reports, replies);
    }

    fn check_replies(&mut self, reports: &[(JobToken, JobReport)], replies: Vec<Reply>) {
        assert_eq!(replies.len(), reports.len());
        // A store may apply a batch in any order. The replies reveal which report ended each lease.
        let mut applied: Vec<_> = reports.iter().zip(replies).collect();
        applied.sort_by_key(|((_, report), reply)| match report {
            JobReport::Heartbeat if reply.status != JobStatus::Lost => 0,
            _ if reply.finished.is_some() || reply.status == JobStatus::Cancelled => 1,
            _ => 2,
        });
        for ((token, report), reply) in applied {
            let expected = match self.is_locked(*token) {
                true => (JobStatus::Busy, None),
                false => self.leases.report(&mut self.case.model, *token, report),
            };
            let finished = reply.finished.map(|job| (job.outcome, job.attempt.into()));
            assert_eq!((reply.status, finished), expected, "{report:?} for {token}");
        }
    }

    async fn begin_sql_ack(&mut self) {
        let Some(token) = self.pick_token().filter(|&token| !self.is_locked(token)) else { return };
        self.case.log_step(format!("outbox_ack of {}", token.claim));
        let running = self.leases.running(&self.case.model, token).map(|lease| lease.seq);
        match (self.case.h.begin_ack(&token.to_string()).await, running) {
            (Ok(writer), Some(seq)) => self.open_acks.push(OpenAck { writer, token, seq }),
            (Err(error), None) if error.to_string().contains("outbox_lease_lost") => {}
            (result, _) => panic!("outbox_ack returned {:?} for job {running:?}", result.map(drop)),
        }
        if !self.case.h.concurrent_writers() || self.open_acks.len() > 2 || self.case.rng.random_bool(0.4) {
            self.end_sql_ack().await;
        }
    }

    async fn end_sql_ack(&mut self) {
        let Some(index) = (0..self.open_acks.len()).choose(&mut self.case.rng) else { return };
        let OpenAck { writer, token, seq } = self.open_acks.swap_remove(index);
        if self.case.rng.random_bool(0.25) {
            self.case.log_step(format!("the ack of job {seq} rolls back"));
            writer.rollback().await;
        } else {
            self.case.log_step(format!("the ack of job {seq} commits"));
            writer.commit().await;
            self.leases.report(&mut self.case.model, token, &ACK);
            self.committed_sql_acks += 1;
        }
    }

    /// Lets a share of the leases expire, without sweeping them.
    async fn expire(&mut self, share: f64) {
        for index in 0..self.leases.active.len() {
            let (token, expired) = (self.leases.active[index].token, self.leases.active[index].expired);
            if expired || self.is_locked(token) || !self.case.rng.random_bool(share) {
                continue;
            }
            self.case.log_step(format!("lease {} expires", token.claim));
            self.leases.active[index].expired = true;
            // This expression works with the timestamps of both engines.
            let past = "claimed_at - (lease_until - claimed_at)";
            let update =
                format!("UPDATE outbox_claims SET lease_until = {past} WHERE token = {}", token.claim);
            self.case.h.sql(&update).await;
            if let Some(lease) = self.leases.running(&self.case.model, token) {
                self.case.h.make_due(&[lease.seq]).await;
            }
        }
    }

    async fn sweep(&mut self) {
        self.case.sweep().await;
        for lease in std::mem::take(&mut self.leases.active) {
            let is_swept = !self.case.model.active_claims.contains_key(&lease.token.claim);
            assert_eq!(is_swept, lease.expired && !self.is_locked(lease.token), "sweep of {lease:?}");
            if !is_swept {
                self.leases.active.push(lease);
            }
        }
    }

    async fn check_progress(&mut self, worker: usize) {
        let mut progress = Progress::start(&mut self.case, FIRST_WINDOW as usize).await;
        let max = [1, 1, 2, 5][self.case.rng.random_range(0..4)];
        while progress.needs_claim(&mut self.case).await {
            assert!(self.claim(worker, max, false).await, "nothing was claimed: {}", self.case.dump().await);
            progress.claimed(&self.leases.active.iter().map(|lease| lease.seq).collect::<Vec<_>>());
            let reports = self.leases.active.iter().map(|lease| {
                (
                    lease.token,
                    if progress.fails(&self.case.model.rows[&lease.seq].key) { SNOOZE } else { ACK },
                )
            });
            self.report(&reports.collect::<Vec<_>>()).await;
        }
    }

    /// Drains both queues and checks the final state. The workers keep their scan cursors, so this fails if a
    /// cursor has skipped a job.
    async fn finish(&mut self) {
        self.case.start_draining().await;
        while !self.open_acks.is_empty() {
            self.end_sql_ack().await;
        }
        self.expire(1.0).await;
        self.sweep().await;
        self.case.compare().await;
        let workers = self.case.relay_per_queue();
        if self.case.rng.random_bool(progress::SHARE_OF_CASES) {
            self.check_progress(workers[0]).await;
        }
        for round in 0.. {
            self.case.make_these_due(&[]).await;
            for worker in workers {
                let max = [2, 8][self.case.rng.random_range(0..2)];
                while self.claim(worker, max, false).await {
                    while self
                        .ack_and_claim(
                            worker,
                            &Vec::from_iter(self.leases.active.iter().map(|lease| lease.token)),
                        )
                        .await
                    {}
                }
            }
            if self.case.end_round(round).await {
                break;
            }
        }
        let stale: Vec<_> = self.tokens.iter().map(|&token| (token, nack(false))).collect();
        self.report(&stale).await;
        self.case.assert_drained().await;
        let (jobs, mut recorded) = (self.workers[0].jobs(), 0);
        for queue in QUEUES {
            recorded += jobs.take_sql_acks(queue, u32::MAX).await.expect("take SQL acks").len();
        }
        assert_eq!(recorded, self.committed_sql_acks, "recorded SQL acks");
    }
}
