//! Polls all idle queues of a store with a single statement.
//!
//! Polling with one claim per queue would take every queue's lock and use up a transaction id each time.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use outbox_store::QueuePolicy;
use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{Postgres, Row};
use tokio::sync::Notify;

use super::scan_cursor::ScanCursor;
use super::wake_up::Waker;
use crate::shared::Shared;
use crate::wire::millis;

/// The poll intervals with and without wake-up notifications.
const INTERVAL_WITH_NOTIFY: Duration = Duration::from_secs(1);
const INTERVAL_WITHOUT_NOTIFY: Duration = Duration::from_millis(250);

/// How long a queue is assumed to stay empty after a poll found no rows. This must be shorter than
/// [`DUE_LOOKAHEAD`], or a scheduled row could become due without being noticed.
const MAX_RESULT_AGE: Duration = Duration::from_millis(1500);

/// A poll also reports rows that will become due within this time.
const DUE_LOOKAHEAD: Duration = Duration::from_secs(2);

/// An idle queue and its scan cursor. The queue is polled until this value is dropped.
pub(crate) struct IdleQueue {
    queue: String,
    cursor: ScanCursor,
    /// The start time of the latest successful poll. `None` if that poll found rows.
    empty_at: Mutex<Option<Instant>>,
    wake: Notify,
}

impl IdleQueue {
    pub(crate) fn new(queue: &str, cursor: ScanCursor) -> Self {
        Self { queue: queue.to_owned(), cursor, empty_at: Mutex::default(), wake: Notify::new() }
    }

    /// Waits until a poll finds that the queue may have rows to claim.
    pub(crate) async fn may_have_rows(&self) {
        self.wake.notified().await;
    }

    /// Returns whether a recent poll found nothing to claim.
    pub(crate) fn is_empty(&self) -> bool {
        self.empty_at().is_some_and(|at| at.elapsed() < MAX_RESULT_AGE)
    }

    fn empty_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.empty_at.lock()
    }
}

/// Tracks a store's idle queues and runs the task that polls them.
pub(crate) struct IdlePoller {
    shared: Arc<Shared>,
    /// `None` if notifications are disabled or the relay is behind a pooler.
    pub(super) waker: Option<Arc<Waker>>,
    queues: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    idle: Vec<Weak<IdleQueue>>,
    /// Whether the polling task is running. It exits when no idle queues remain.
    running: bool,
}

impl IdlePoller {
    pub(crate) fn new(shared: Arc<Shared>, waker: Option<Arc<Waker>>) -> Self {
        Self { shared, waker, queues: Mutex::default() }
    }

    fn queues(&self) -> MutexGuard<'_, Registry> {
        self.queues.lock()
    }

    /// Returns the queues that are still idle. If there are none, the polling task must exit.
    fn idle_queues(&self) -> Vec<Arc<IdleQueue>> {
        let mut queues = self.queues();
        queues.idle.retain(|queue| queue.strong_count() > 0);
        queues.running = !queues.idle.is_empty();
        queues.idle.iter().filter_map(Weak::upgrade).collect()
    }

    /// Registers a queue for background polling, which lasts until the returned handle is dropped.
    pub(crate) fn register(self: &Arc<Self>, queue: IdleQueue) -> Arc<IdleQueue> {
        let queue = Arc::new(queue);
        let mut queues = self.queues();
        queues.idle.push(Arc::downgrade(&queue));
        if !std::mem::replace(&mut queues.running, true) {
            tokio::spawn(run(Arc::downgrade(self)));
        }
        queue
    }

    /// Returns whether a row waits behind a batch of ready rows. After an error, it returns `true`, so that a
    /// claim reports the error.
    pub(super) async fn has_backlog(&self, policy: &QueuePolicy, cursor: &ScanCursor) -> bool {
        let shared = Arc::clone(&self.shared);
        let from = cursor.watch_from.iter().fold(cursor.from, i64::min);
        let query = shared.query(&shared.statements.has_backlog);
        let query = query.bind(&policy.name).bind(from).bind(i64::from(policy.batch));
        // Cancelling the query would close its connection.
        let rows = tokio::spawn(async move { shared.rows(&shared.quick, query).await }).await;
        !matches!(rows, Ok(Ok(rows)) if rows.is_empty())
    }

    /// Polls once, and wakes the claimers of the queues that may have rows.
    async fn poll(&self, idle: &[Arc<IdleQueue>]) {
        let started_at = Instant::now();
        let query = self.poll_query(idle);
        let found = match self.shared.rows(&self.shared.quick, query).await {
            Ok(found) => found,
            Err(error) => {
                // The next claims will hit the same error and report it.
                tracing::debug!(%error, "failed to poll idle queues");
                return;
            }
        };
        let found: Vec<usize> =
            found.iter().filter_map(|row| row.try_get::<i64, _>(0).ok()?.try_into().ok()).collect();
        for (position, queue) in (1..).zip(idle) {
            if found.contains(&position) {
                *queue.empty_at() = None;
                queue.wake.notify_one();
            } else {
                *queue.empty_at() = Some(started_at);
                self.shared.scan_starts.record(&queue.queue, queue.cursor.from);
            }
        }
    }

    fn poll_query(&self, idle: &[Arc<IdleQueue>]) -> Query<'static, Postgres, PgArguments> {
        let (mut queues, mut starts, mut due_starts) = (vec![], vec![], vec![]);
        let mut epochs = vec![];
        let (mut watching, mut watched, mut watched_from, mut watched_due_from) =
            (vec![], vec![], vec![], vec![]);
        for (position, queue) in (1_i64..).zip(idle) {
            let cursor = &queue.cursor;
            queues.push(queue.queue.clone());
            starts.push(cursor.from);
            due_starts.push(cursor.due_from.clone());
            epochs.push(cursor.epoch.clone());
            watched.extend(cursor.watch.iter());
            watched_from.extend(cursor.watch_from.iter());
            watched_due_from.extend(cursor.watch_due_from.iter());
            watching.resize(watched.len(), position);
        }
        let query = self
            .shared
            .query(&self.shared.statements.idle_queues)
            .bind(queues)
            .bind(starts)
            .bind(due_starts)
            .bind(epochs);
        query
            .bind(watching)
            .bind(watched)
            .bind(watched_from)
            .bind(watched_due_from)
            .bind(millis(DUE_LOOKAHEAD))
    }
}

async fn run(poller: Weak<IdlePoller>) {
    loop {
        let Some(poller) = poller.upgrade() else { return };
        let idle = poller.idle_queues();
        if idle.is_empty() {
            return;
        }
        poller.poll(&idle).await;
        let interval = if poller.waker.is_some() { INTERVAL_WITH_NOTIFY } else { INTERVAL_WITHOUT_NOTIFY };
        drop((poller, idle));
        tokio::time::sleep(interval).await;
    }
}
