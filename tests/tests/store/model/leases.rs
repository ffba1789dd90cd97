//! Extends the reference model with the leases of jobs, and predicts the replies to workers' reports.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use outbox_store::jobs::{JobOutcome, JobReport, JobStatus, JobToken, LeasedJob};
use outbox_store::{Ordering, QueuePolicy, Verdict};
use outbox_tests::contract::{published, release, retry};

use super::reference::{Entry, KEYLESS_PREFIX, Reference, State, failed_blocks};
use crate::jobs::worker::HOUR;

/// A job's claim. It keeps blocking its original key even if an operator changes or moves the row.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) token: JobToken,
    pub(super) queue: String,
    pub(super) seq: i64,
    pub(super) expired: bool,
    key: String,
}

pub(super) struct Leases {
    policy: QueuePolicy,
    /// The leases that have not been ended or swept, oldest first.
    pub(super) active: Vec<Lease>,
    pub(super) max_per_key: Option<u32>,
    /// The row of each ack that can still be repeated.
    acked: HashMap<JobToken, i64>,
}

impl Leases {
    pub(super) fn new(policy: QueuePolicy) -> Self {
        Self { policy, active: Vec::new(), max_per_key: None, acked: HashMap::new() }
    }

    fn is_key_leased(&self, entry: &Entry) -> bool {
        self.active.iter().any(|lease| lease.queue == entry.queue && lease.key == entry.key)
    }

    fn is_key_at_limit(&self, model: &Reference, entry: &Entry) -> bool {
        let same_key =
            self.active.iter().filter(|lease| lease.queue == entry.queue && lease.key == entry.key);
        // A lease has its key only from its row.
        let leases = same_key.filter(|lease| model.rows[&lease.seq].state != State::Deleted).count();
        !entry.key.starts_with(KEYLESS_PREFIX) && self.max_per_key.is_some_and(|max| leases >= max as usize)
    }

    /// Returns the lease with this token, unless an operator has taken its row away.
    pub(super) fn running(&self, model: &Reference, token: JobToken) -> Option<&Lease> {
        let lease = self.active.iter().find(|lease| lease.token == token)?;
        (model.rows[&lease.seq].state == State::InFlight(token.claim)).then_some(lease)
    }

    /// Records a lease. Asserts that the job was next in its key, and that the key had no other lease.
    pub(super) fn leased(&mut self, model: &mut Reference, queue: &str, job: &LeasedJob) {
        let (token, seq) = (job.token, job.event.seq);
        let entry = model.assert_pending(queue, &job.event);
        if self.policy.ordering == Ordering::Key && !entry.key.starts_with(KEYLESS_PREFIX) {
            model.assert_first_of_key(seq, &[]);
            assert!(!self.is_key_leased(entry), "job {seq} is the second lease of key {}", entry.key);
        }
        assert!(!self.is_key_at_limit(model, entry), "job {seq} exceeds the limit of key {}", entry.key);
        self.active.push(Lease {
            token,
            queue: queue.to_owned(),
            seq,
            expired: false,
            key: entry.key.clone(),
        });
        model.add_claim(token.claim, vec![seq]);
    }

    /// Returns the jobs that a claim must not leave behind.
    pub(super) fn claimable(&self, model: &Reference, queue: &str) -> Vec<i64> {
        let mut rows: Vec<_> = model.rows.iter().filter(|(_, entry)| entry.queue == queue).collect();
        if self.policy.ordering == Ordering::Key {
            let mut first_of_key = BTreeMap::new();
            for (seq, entry) in rows {
                let keeps_its_place = match entry.state {
                    State::Failed => failed_blocks(self.policy.on_failed, &entry.key),
                    state => !state.is_done() && !entry.delay_left,
                };
                if keeps_its_place && !self.is_key_leased(entry) {
                    first_of_key.entry(&entry.key).or_insert((seq, entry));
                }
            }
            rows = first_of_key.into_values().collect();
        }
        rows.retain(|(_, entry)| entry.state == State::Pending && !self.is_key_at_limit(model, entry));
        rows.into_iter().map(|(seq, _)| *seq).collect()
    }

    /// Applies a report. Returns the expected status, and the outcome and attempt of the run that it ends.
    pub(super) fn report(
        &mut self,
        model: &mut Reference,
        token: JobToken,
        report: &JobReport,
    ) -> (JobStatus, Option<(JobOutcome, i64)>) {
        let Some(index) = self.active.iter().position(|lease| lease.token == token) else {
            let is_repeated = matches!(report, JobReport::Ack { .. }) && self.acked.contains_key(&token);
            return (if is_repeated { JobStatus::Ok } else { JobStatus::Lost }, None);
        };
        let (seq, is_running) = (self.active[index].seq, self.running(model, token).is_some());
        let status = if is_running { JobStatus::Ok } else { JobStatus::Cancelled };
        let attempt = model.rows[&seq].retry_count + 1;
        let (verdict, outcome) = match report {
            JobReport::Heartbeat => {
                self.active[index].expired &= !is_running;
                return (status, None);
            }
            JobReport::Ack { .. } => (published(), JobOutcome::Ack),
            JobReport::Nack { permanent: false, .. } if attempt <= self.policy.max_retries.into() => {
                (retry(), JobOutcome::Nack)
            }
            JobReport::Nack { .. } => (Verdict::Failed { error: String::new() }, JobOutcome::Failed),
            JobReport::Snooze { delay } | JobReport::RequestedSnooze { delay }
                if *delay == Some(Duration::ZERO) =>
            {
                (release(), JobOutcome::Snooze)
            }
            _ => (Verdict::Snooze { after: HOUR, error: String::new() }, JobOutcome::Snooze),
        };
        self.active.remove(index);
        model.settled(token.claim, &[verdict]);
        if is_running && matches!(report, JobReport::RequestedSnooze { .. }) {
            let entry = model.entry(seq);
            entry.ages.first_failure.take_if(|_| entry.lost_count > 0 && entry.retry_count == 0);
            entry.lost_count = 0;
        }
        if is_running && model.rows[&seq].state == State::Published {
            self.acked.insert(token, seq);
        }
        (status, is_running.then_some((outcome, attempt)))
    }

    /// Call this after a manual change. An ack cannot be repeated once its row has changed status.
    pub(super) fn forget_undone_acks(&mut self, model: &Reference) {
        self.acked.retain(|_, seq| model.rows[seq].state == State::Published);
    }
}
