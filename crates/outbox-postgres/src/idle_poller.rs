//! Looks after the queues whose claimers found nothing: one statement for all of them, where a claim each would take its
//! queue's lock and a transaction id, every second.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{Postgres, Row};
use tokio::sync::Notify;

use crate::claim::Memory;
use crate::shared::Inner;
use crate::wire::millis;

/// Time between two looks where producers wake a sleeper, and where they do not.
const LISTENING: Duration = Duration::from_secs(1);
const POLLING: Duration = Duration::from_millis(250);

/// A look is good for so long; it looks further ahead for rows that fall due.
const GOOD_FOR: Duration = Duration::from_millis(1500);
const AHEAD: Duration = Duration::from_secs(2);

/// A queue at rest, and where its next scan starts. It is looked after until this is dropped.
pub(crate) struct Resting {
    queue: String,
    memory: Memory,
    /// When a look last found nothing.
    empty_at: Mutex<Option<Instant>>,
    rows: Notify,
}

impl Resting {
    pub(crate) fn new(queue: &str, memory: Memory) -> Self {
        Self { queue: queue.to_owned(), memory, empty_at: Mutex::default(), rows: Notify::new() }
    }

    /// Until there may be rows.
    pub(crate) async fn rows(&self) {
        self.rows.notified().await;
    }

    /// Whether a claim would find nothing, as far as the last look can tell.
    pub(crate) fn is_empty(&self) -> bool {
        self.empty_at().is_some_and(|at| at.elapsed() < GOOD_FOR)
    }

    fn empty_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.empty_at.lock()
    }
}

/// All queues of a store that are at rest.
#[derive(Default)]
pub(crate) struct Watch {
    queues: Mutex<Watched>,
}

#[derive(Default)]
struct Watched {
    resting: Vec<Weak<Resting>>,
    /// The task that looks ends with the last queue.
    running: bool,
}

impl Watch {
    fn queues(&self) -> MutexGuard<'_, Watched> {
        self.queues.lock()
    }

    /// Those still at rest; the task is to end when there are none.
    fn resting(&self) -> Vec<Arc<Resting>> {
        let mut queues = self.queues();
        queues.resting.retain(|queue| queue.strong_count() > 0);
        queues.running = !queues.resting.is_empty();
        queues.resting.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Inner {
    /// Looks after this queue from now on.
    pub(crate) fn rest(self: &Arc<Self>, queue: Resting) -> Arc<Resting> {
        let queue = Arc::new(queue);
        let mut queues = self.watch.queues();
        queues.resting.push(Arc::downgrade(&queue));
        if !std::mem::replace(&mut queues.running, true) {
            tokio::spawn(look_after(Arc::downgrade(self)));
        }
        queue
    }

    /// Wakes those that may have rows.
    async fn look(&self, resting: &[Arc<Resting>]) {
        let begun = Instant::now();
        let query = self.question(resting);
        let found = match self.rows(&self.quick, query).await {
            Ok(found) => found,
            Err(error) => {
                // The claims that follow meet it too, and say so.
                tracing::debug!(%error, "no look at idle queues");
                return;
            }
        };
        let found: Vec<usize> =
            found.iter().filter_map(|row| row.try_get::<i64, _>(0).ok()?.try_into().ok()).collect();
        for (no, queue) in (1..).zip(resting) {
            if found.contains(&no) {
                *queue.empty_at() = None;
                queue.rows.notify_one();
            } else {
                *queue.empty_at() = Some(begun);
                self.starts.note(&queue.queue, queue.memory.from);
            }
        }
    }

    fn question(&self, resting: &[Arc<Resting>]) -> Query<'static, Postgres, PgArguments> {
        let (mut queues, mut starts, mut due_starts) = (vec![], vec![], vec![]);
        let (mut started, mut files) = (vec![], vec![]);
        let (mut watching, mut watched, mut watched_from, mut watched_due_from) =
            (vec![], vec![], vec![], vec![]);
        for (no, queue) in (1_i64..).zip(resting) {
            let memory = &queue.memory;
            queues.push(queue.queue.clone());
            starts.push(memory.from);
            due_starts.push(memory.due_from.clone());
            started.push(memory.server_started.clone());
            files.push(memory.table_file);
            watched.extend(memory.watch.iter());
            watched_from.extend(memory.watch_from.iter());
            watched_due_from.extend(memory.watch_due_from.iter());
            watching.resize(watched.len(), no);
        }
        let query =
            self.query(&self.statements.idle_queues).bind(queues).bind(starts).bind(due_starts).bind(started);
        query
            .bind(watching)
            .bind(watched)
            .bind(watched_from)
            .bind(watched_due_from)
            .bind(millis(AHEAD))
            .bind(files)
    }
}

async fn look_after(store: Weak<Inner>) {
    loop {
        let Some(inner) = store.upgrade() else { return };
        let resting = inner.watch.resting();
        if resting.is_empty() {
            return;
        }
        inner.look(&resting).await;
        let pause = if inner.wake_up.is_some() { LISTENING } else { POLLING };
        drop((inner, resting));
        tokio::time::sleep(pause).await;
    }
}
