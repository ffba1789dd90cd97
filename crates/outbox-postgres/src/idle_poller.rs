//! Looks after the queues whose claimers found nothing: one statement for all of them, where a claim each would take its
//! queue's lock and a transaction id, every second.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{Postgres, Row};
use tokio::sync::Notify;

use crate::scan_cursor::ScanCursor;
use crate::shared::Inner;
use crate::wire::millis;

/// Time between two looks where producers wake a sleeper, and where they do not.
const INTERVAL_WITH_NOTIFY: Duration = Duration::from_secs(1);
const INTERVAL_WITHOUT_NOTIFY: Duration = Duration::from_millis(250);

/// A look is good for so long; it looks further ahead for rows that fall due.
const MAX_RESULT_AGE: Duration = Duration::from_millis(1500);
const DUE_LOOKAHEAD: Duration = Duration::from_secs(2);

/// A queue at rest, and where its next scan starts. It is looked after until this is dropped.
pub(crate) struct IdleQueue {
    queue: String,
    cursor: ScanCursor,
    /// When a look last found nothing.
    empty_at: Mutex<Option<Instant>>,
    wake: Notify,
}

impl IdleQueue {
    pub(crate) fn new(queue: &str, cursor: ScanCursor) -> Self {
        Self { queue: queue.to_owned(), cursor, empty_at: Mutex::default(), wake: Notify::new() }
    }

    /// Until there may be rows.
    pub(crate) async fn may_have_rows(&self) {
        self.wake.notified().await;
    }

    /// Whether a claim would find nothing, as far as the last look can tell.
    pub(crate) fn is_empty(&self) -> bool {
        self.empty_at().is_some_and(|at| at.elapsed() < MAX_RESULT_AGE)
    }

    fn empty_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.empty_at.lock()
    }
}

/// All queues of a store that are at rest.
pub(crate) struct IdlePoller {
    inner: Arc<Inner>,
    queues: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    idle: Vec<Weak<IdleQueue>>,
    /// The task that looks ends with the last queue.
    running: bool,
}

impl IdlePoller {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner, queues: Mutex::default() }
    }

    fn queues(&self) -> MutexGuard<'_, Registry> {
        self.queues.lock()
    }

    /// Those still at rest; the task is to end when there are none.
    fn idle_queues(&self) -> Vec<Arc<IdleQueue>> {
        let mut queues = self.queues();
        queues.idle.retain(|queue| queue.strong_count() > 0);
        queues.running = !queues.idle.is_empty();
        queues.idle.iter().filter_map(Weak::upgrade).collect()
    }

    /// Looks after this queue from now on.
    pub(crate) fn register(self: &Arc<Self>, queue: IdleQueue) -> Arc<IdleQueue> {
        let queue = Arc::new(queue);
        let mut queues = self.queues();
        queues.idle.push(Arc::downgrade(&queue));
        if !std::mem::replace(&mut queues.running, true) {
            tokio::spawn(run(Arc::downgrade(self)));
        }
        queue
    }

    /// Wakes those that may have rows.
    async fn poll(&self, idle: &[Arc<IdleQueue>]) {
        let started_at = Instant::now();
        let query = self.poll_query(idle);
        let found = match self.inner.rows(&self.inner.quick, query).await {
            Ok(found) => found,
            Err(error) => {
                // The claims that follow meet it too, and say so.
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
                self.inner.scan_starts.record(&queue.queue, queue.cursor.from);
            }
        }
    }

    fn poll_query(&self, idle: &[Arc<IdleQueue>]) -> Query<'static, Postgres, PgArguments> {
        let (mut queues, mut starts, mut due_starts) = (vec![], vec![], vec![]);
        let (mut started, mut files) = (vec![], vec![]);
        let (mut watching, mut watched, mut watched_from, mut watched_due_from) =
            (vec![], vec![], vec![], vec![]);
        for (position, queue) in (1_i64..).zip(idle) {
            let cursor = &queue.cursor;
            queues.push(queue.queue.clone());
            starts.push(cursor.from);
            due_starts.push(cursor.due_from.clone());
            started.push(cursor.server_started.clone());
            files.push(cursor.table_file);
            watched.extend(cursor.watch.iter());
            watched_from.extend(cursor.watch_from.iter());
            watched_due_from.extend(cursor.watch_due_from.iter());
            watching.resize(watched.len(), position);
        }
        let query = self
            .inner
            .query(&self.inner.statements.idle_queues)
            .bind(queues)
            .bind(starts)
            .bind(due_starts)
            .bind(started);
        query
            .bind(watching)
            .bind(watched)
            .bind(watched_from)
            .bind(watched_due_from)
            .bind(millis(DUE_LOOKAHEAD))
            .bind(files)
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
        let interval =
            if poller.inner.wake_up.is_some() { INTERVAL_WITH_NOTIFY } else { INTERVAL_WITHOUT_NOTIFY };
        drop((poller, idle));
        tokio::time::sleep(interval).await;
    }
}
