//! Tells a store's claimers which queues have work, without taking the write lock.
//!
//! The watcher has its own connection, so its `data_version` also changes after this store's commits, and a long
//! search on the store's read connection delays no claim. After a commit, one task reads the [`Outlook`] of
//! every queue whose claimer is waiting.

pub(crate) mod outlook;
mod pacing;
mod wal_writes;

use std::sync::{Arc, Weak};
use std::time::Duration;

use outbox_store::StoreError;
use rusqlite::Connection;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

use self::outlook::{Outlook, WatchedQueue, time_until};
use self::pacing::Pacing;
use self::wal_writes::WalWatcher;
use crate::error::Error;
use crate::file_identity::FileIdentity;
use crate::writer::{data_version, spawn};
use crate::{connection, rows};

/// A queue and its latest outlook. The watcher's task updates it only while the channel has a receiver.
pub(crate) struct Subscription {
    pub(crate) queue: WatchedQueue,
    latest: watch::Sender<Reading>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Reading {
    pub(crate) outlook: Outlook,
    /// The `data_version` just before the read. `None` before the first read and after an error.
    version: Option<i64>,
}

impl Subscription {
    pub(crate) fn new(queue: WatchedQueue) -> Arc<Self> {
        Arc::new(Self { queue, latest: watch::Sender::default() })
    }

    fn is_current(&self, version: i64) -> bool {
        let latest = *self.latest.borrow();
        latest.version == Some(version)
            && latest.outlook.expires_at.is_none_or(|at| !time_until(at).is_zero())
    }

    fn publish(&self, reading: Reading) {
        self.latest.send_if_modified(|latest| {
            std::mem::replace(latest, reading).outlook != reading.outlook || reading.outlook.may_have_work()
        });
    }
}

pub(crate) struct Watcher {
    state: Arc<State>,
    task: Mutex<Option<JoinHandle<()>>>,
}

struct State {
    conn: Arc<Mutex<Option<Connection>>>,
    identity: Arc<FileIdentity>,
    subscriptions: Mutex<Vec<Weak<Subscription>>>,
    wait_began: Notify,
}

impl Watcher {
    pub(crate) fn new(conn: Connection, identity: Arc<FileIdentity>) -> Result<Self, Error> {
        // `data_version` is read on the runtime's threads, which must not wait for a lock.
        conn.busy_timeout(Duration::ZERO)?;
        let conn = Arc::new(Mutex::new(Some(conn)));
        let state = State { conn, identity, subscriptions: Mutex::default(), wait_began: Notify::new() };
        Ok(Self { state: Arc::new(state), task: Mutex::default() })
    }

    /// Returns an outlook that includes every earlier commit.
    pub(crate) async fn outlook(&self, subscription: &Arc<Subscription>) -> Outlook {
        self.state.refresh(vec![Arc::clone(subscription)]).await;
        subscription.latest.borrow().outlook
    }

    /// Returns a channel with the current outlook. It reports each change of the outlook, and also other commits
    /// while the queue may have work.
    pub(crate) async fn follow(&self, subscription: &Arc<Subscription>) -> watch::Receiver<Reading> {
        let readings = subscription.latest.subscribe();
        {
            let (mut all, new) = (self.state.subscriptions.lock().await, Arc::downgrade(subscription));
            all.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&new));
            all.push(new);
            // A store can outlive the runtime in which it was first used.
            let mut task = self.task.lock().await;
            if task.as_ref().is_none_or(JoinHandle::is_finished) {
                *task = Some(tokio::spawn(Arc::clone(&self.state).run()));
            }
        }
        self.state.wait_began.notify_one();
        self.outlook(subscription).await;
        readings
    }

    /// Runs a short read.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, StoreError> {
        let conn = Arc::clone(&self.state.conn).lock_owned().await;
        spawn(move || work(conn.as_ref().ok_or_else(|| Error::unavailable("the store is closed"))?)).await
    }

    pub(crate) async fn close(&self) {
        if let Some(conn) = self.state.conn.lock().await.take() {
            connection::close(conn, &self.state.identity);
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        if let Some(task) = self.task.get_mut() {
            task.abort();
        }
        // The aborted task would keep the file open until the runtime drops it.
        if let Some(conn) = self.state.conn.try_lock().ok().and_then(|mut conn| conn.take()) {
            connection::close(conn, &self.state.identity);
        }
    }
}

impl State {
    async fn run(self: Arc<Self>) {
        let mut wal = WalWatcher::new(self.identity.wal());
        let (mut pacing, mut last_version) = (Pacing::new(Instant::now()), None);
        loop {
            let mut waiting: Vec<_> =
                self.subscriptions.lock().await.iter().filter_map(Weak::upgrade).collect();
            waiting.retain(|subscription| !subscription.latest.is_closed());
            if waiting.is_empty() {
                self.wait_began.notified().await;
                continue;
            }
            let (version, read_time) = self.refresh(waiting).await;
            if last_version.replace(version).is_some_and(|last| last != version) {
                pacing.record_commit();
            }
            let now = Instant::now();
            let (rest, poll_interval) =
                (pacing.rest(now, read_time), pacing.poll_interval(now, wal.is_active()));
            if !rest.is_zero() {
                sleep(rest).await;
            }
            if timeout_at(now + poll_interval, wal.written()).await.is_ok() {
                pacing.record_notification(Instant::now());
            }
        }
    }

    /// Reads the outdated outlooks in one transaction. Returns the `data_version` and the time spent reading.
    ///
    /// An error makes the outlook unknown. The claim that follows reports the error.
    async fn refresh(&self, mut subscriptions: Vec<Arc<Subscription>>) -> (Option<i64>, Duration) {
        let conn = Arc::clone(&self.conn).lock_owned().await;
        let version = self.identity.check().ok().and(conn.as_ref()).and_then(|conn| data_version(conn).ok());
        subscriptions.retain(|subscription| version.is_none_or(|version| !subscription.is_current(version)));
        if subscriptions.is_empty() {
            return (version, Duration::ZERO);
        }
        let read_all = move || {
            let began = std::time::Instant::now();
            let snapshot = version
                .and(conn.as_ref())
                .and_then(|conn| conn.unchecked_transaction().ok().zip(rows::now(conn).ok()));
            for subscription in subscriptions {
                let outlook = snapshot
                    .as_ref()
                    .and_then(|(conn, now)| outlook::read(conn, &subscription.queue, *now).ok());
                subscription.publish(outlook.map(|outlook| Reading { outlook, version }).unwrap_or_default());
            }
            began.elapsed()
        };
        (version, tokio::task::spawn_blocking(read_all).await.unwrap_or_default())
    }
}
