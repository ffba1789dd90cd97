//! A queue of one kind of work, with a relay or worker that claims from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use outbox_store::jobs::{JobReport, JobToken, JobsClaimed};
use outbox_store::{Claimed, Event, QueuePolicy, Verdict};
use outbox_tests::contract::{Relay, published};

use super::database::Database;
use super::kinds::{Consumer, Kind, Policy, Rows};
use crate::jobs::worker::{ACK, HOUR, MAX_BUSY_CLAIMS, REQUEUE, Worker};

/// A relay's batch size, and the number of jobs that a worker asks for.
const CLAIM_SIZE: u32 = 1;

/// The state in which rows are inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// As the kind's rows are enqueued.
    New,
    Due,
    Future,
    /// Waiting for a retry.
    Retried,
    Parked,
}

/// What happens to a claimed row.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Done,
    /// It fails or snoozes, and is due again at once.
    Again,
    Postponed,
}

enum Claimer {
    Relay(Relay),
    Worker(Box<Worker>),
}

pub(super) struct Queue<'a> {
    db: &'a Database,
    pub(super) kind: Kind,
    name: String,
    claimer: Claimer,
    inserted: usize,
    /// The finished job of a [`Consumer::AckingWorker`].
    unacked: Option<JobToken>,
}

impl<'a> Queue<'a> {
    pub(super) async fn new(db: &'a Database, kind: Kind) -> Self {
        static QUEUES: AtomicUsize = AtomicUsize::new(0);
        let name = format!("{:0>1$}", QUEUES.fetch_add(1, Ordering::Relaxed), db.queue_name_length);
        let claimer = match kind.consumer {
            Consumer::Relay => Claimer::Relay(relay(db, &name, kind.policy).await),
            Consumer::Worker | Consumer::AckingWorker => Claimer::Worker(
                Worker::declare(Arc::clone(&db.store), &name, &kind.policy.for_jobs()).await.into(),
            ),
        };
        let mut queue = Self { db, kind, name, claimer, inserted: 0, unacked: None };
        // The first claim records the queue's ordering.
        queue.run(|_| Outcome::Done).await;
        queue
    }

    pub(super) fn relay(&mut self) -> &mut Relay {
        let Claimer::Relay(relay) = &mut self.claimer else { panic!("{:?} has no relay", self.kind) };
        relay
    }

    pub(super) async fn change_policy(&mut self, policy: Policy) {
        match &mut self.claimer {
            Claimer::Relay(current) => *current = relay(self.db, &self.name, policy).await,
            Claimer::Worker(worker) => {
                if let Some(token) = self.unacked.take() {
                    worker.report(token, ACK).await;
                }
                worker.replace_policy(&policy.for_jobs()).await;
            }
        }
    }

    /// Inserts `count` rows whose event type is `label`.
    pub(super) async fn insert(&mut self, rows: Rows, count: usize, state: State, label: &str) {
        self.insert_with(
            &rows.columns(),
            count,
            if state == State::New && rows.start_due() { State::Due } else { state },
            label,
        )
        .await;
    }

    async fn insert_with(&mut self, columns: &str, count: usize, state: State, label: &str) {
        let (tomorrow, infinity) = self.db.tomorrow_and_infinity();
        let (available_at, error) = match state {
            State::New | State::Due => ("NULL", "NULL"),
            State::Future => (tomorrow, "NULL"),
            State::Retried => (tomorrow, "'failed'"),
            State::Parked => (infinity, "NULL"),
        };
        let (h, name, first) = (&self.db.h, &self.name, self.inserted + 1);
        self.inserted += count;
        let insert = format!(
            "WITH RECURSIVE numbers(n) AS (SELECT {first} UNION ALL SELECT n + 1 FROM numbers WHERE n < {})
             INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, priority, event_type, available_at, last_error)
             SELECT '{name}', {columns}, '{label}', {available_at}, {error} FROM numbers",
            self.inserted
        );
        h.sql(&if state == State::Parked { self.db.keeping_infinity(&insert) } else { insert }).await;
        if state == State::Due {
            // An insert would make a row ready if its time has passed.
            let ready = format!("queue = '{name}' AND settled_at IS NULL AND available_at IS NULL");
            let update = format!(
                "UPDATE outbox_tasks SET available_at = created_at WHERE {ready}
                 AND seq >= (SELECT seq FROM outbox_tasks WHERE {ready} ORDER BY seq DESC LIMIT 1 OFFSET {count} - 1)"
            );
            h.sql(&update).await;
        }
    }

    /// Adds the blocks that the inserted retried and parked rows need. Each must have a key of its own.
    pub(super) async fn add_blocks(&self) {
        let (name, infinity) = (&self.name, self.db.tomorrow_and_infinity().1);
        let is_ordered = self.kind.policy.ordering() == outbox_store::Ordering::Key;
        let insert = format!(
            "INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from)
             SELECT queue, aggregate_type, aggregate_id, seq - CAST(last_error IS NULL AS integer), last_error IS NULL, seq
             FROM outbox_tasks
             WHERE queue = '{name}' AND (available_at = {infinity} OR {is_ordered} AND last_error IS NOT NULL) ORDER BY seq"
        );
        self.db.h.sql(&insert).await;
    }

    /// Ends the delay or backoff of the rows whose event type is `label`. Rows of a later call are due later.
    pub(super) async fn make_due(&self, label: &str) {
        let (h, name) = (&self.db.h, &self.name);
        let select = format!(
            "SELECT CAST(seq AS text) FROM outbox_tasks WHERE queue = '{name}' AND event_type = '{label}'"
        );
        let seqs: Vec<_> = h.texts(&select).await.iter().map(|seq| seq.parse().expect("seq")).collect();
        h.make_due(&seqs).await;
        // SQLite's clock counts milliseconds.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }

    /// Parks `count` rows behind a row that waits for a retry. The queue must have nothing else to claim.
    ///
    /// Under a limit per key, that row holds up nothing, so the parked rows can be claimed.
    pub(super) async fn park(&mut self, count: usize) {
        const KEY: &str = "'Order', 'parked', 0";
        self.insert_with(KEY, 3, State::New, "backlog").await;
        assert_eq!(self.run(|_| Outcome::Postponed).await.len(), 1);
        self.insert_with(KEY, count, State::Parked, "backlog").await;
    }

    /// Claims until the queue is not busy, and returns the claimed rows after recording their outcomes.
    pub(super) async fn run(&mut self, outcome: impl Fn(&Event) -> Outcome) -> Vec<Event> {
        for _ in 0..MAX_BUSY_CLAIMS {
            if let Some(events) = self.try_run(&outcome).await {
                return events;
            }
        }
        panic!("{:?} is still busy", self.kind);
    }

    /// Claims once. Returns `None` if the queue is busy.
    pub(super) async fn try_run(&mut self, outcome: impl Fn(&Event) -> Outcome) -> Option<Vec<Event>> {
        match &mut self.claimer {
            Claimer::Relay(relay) => match relay.try_claim().await.expect("claim") {
                Claimed::Rows(claim) => {
                    let verdicts: Vec<_> = claim.events.iter().map(|event| verdict(outcome(event))).collect();
                    relay.settle(&claim, &verdicts).await;
                    Some(claim.events)
                }
                Claimed::Busy => None,
                _ => Some(Vec::new()),
            },
            Claimer::Worker(worker) => {
                let mut jobs = match self.unacked.take() {
                    Some(token) => worker.ack_and_claim(&[token]).await.1,
                    None => Vec::new(),
                };
                if jobs.is_empty() {
                    match worker.try_claim(CLAIM_SIZE as usize, false).await {
                        JobsClaimed::Jobs(claimed) => jobs = claimed,
                        JobsClaimed::Nothing(Claimed::Busy) => return None,
                        _ => {}
                    }
                }
                for job in &jobs {
                    match report(outcome(&job.event), job.event.seq) {
                        JobReport::Ack { .. } if self.kind.consumer == Consumer::AckingWorker => {
                            self.unacked = Some(job.token);
                        }
                        report => worker.report(job.token, report).await,
                    }
                }
                Some(jobs.into_iter().map(|job| job.event).collect())
            }
        }
    }
}

async fn relay(db: &Database, queue: &str, policy: Policy) -> Relay {
    db.store.register_queues(&[queue]).await.expect("register");
    db.store.set_limits(queue, policy.limits()).await.expect("limits");
    let mut queue = QueuePolicy::named(queue);
    (queue.ordering, queue.batch) = (policy.ordering(), CLAIM_SIZE);
    Relay::on(Arc::clone(&db.store), Arc::new(queue))
}

fn verdict(outcome: Outcome) -> Verdict {
    let retry = |after| Verdict::Retry { after, error: "failed".to_owned() };
    match outcome {
        Outcome::Done => published(),
        Outcome::Again => retry(Duration::ZERO),
        Outcome::Postponed => retry(HOUR),
    }
}

fn report(outcome: Outcome, seq: i64) -> JobReport {
    let nack = |delay| JobReport::Nack { error: "failed".to_owned(), permanent: false, delay: Some(delay) };
    match outcome {
        Outcome::Done => ACK,
        Outcome::Again if seq % 2 == 0 => REQUEUE,
        Outcome::Again => nack(Duration::ZERO),
        Outcome::Postponed => nack(HOUR),
    }
}
