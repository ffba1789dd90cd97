//! Wake-up of idle claimers by notifications that producers send only while somebody sleeps: the function
//! `outbox_on_insert` says how.
//!
//! One session listens for all queues of a store and holds the locks of those that sleep. It lives in a task of its own;
//! claimers ask it for a lock and then wait for their bell.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::{PgListener, PgNotification, PgPool};
use sqlx::{Row, SqlStr};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::server::Server;

const CHANNEL: &str = "outbox_wake_up";

/// Longest time for the listener's connection and for each of its statements.
const LISTENER_TIMEOUT: Duration = Duration::from_secs(10);

/// After a failure nobody sleeps, and the next connection is tried this much later.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// What rings while a claimer sleeps.
#[derive(Debug, Default)]
struct WakeSignal {
    notify: Notify,
    /// The key of the lock that is held; `None` when producers do not notify.
    lock: Mutex<Option<i64>>,
}

impl WakeSignal {
    fn lock(&self) -> MutexGuard<'_, Option<i64>> {
        self.lock.lock()
    }
}

/// Who is woken by producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArmResult {
    /// The one who asked, from now on.
    Armed,
    /// Another relay that sleeps on the queue.
    HeldByOtherRelay,
    /// Nobody: a transaction that did not notify is open, or the listener has no connection.
    Unavailable,
}

enum Command {
    Arm { queue: String, signal: Arc<WakeSignal>, armed: oneshot::Sender<ArmResult> },
    Disarm { signal: Arc<WakeSignal>, key: i64 },
}

/// The store's listener; starts with the first claimer that falls asleep.
pub(crate) struct Waker {
    server: Arc<Server>,
    lock: SqlStr,
    unlock: SqlStr,
    commands: OnceLock<mpsc::UnboundedSender<Command>>,
}

impl Waker {
    pub(crate) fn new(server: Arc<Server>, lock: SqlStr, unlock: SqlStr) -> Self {
        Self { server, lock, unlock, commands: OnceLock::new() }
    }

    fn send(&self, command: Command) {
        let commands = self.commands.get_or_init(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            let (server, lock, unlock) = (Arc::clone(&self.server), self.lock.clone(), self.unlock.clone());
            let session = Session {
                server,
                lock,
                unlock,
                listener: None,
                connecting: None,
                asleep: Vec::new(),
                reconnect_at: None,
            };
            tokio::spawn(session.run(receiver));
            sender
        });
        // Without its task nobody sleeps: claimers poll.
        let _ = commands.send(command);
    }
}

/// One claimer's side of the wake-up.
pub(crate) struct Sleeper {
    wake_up: Arc<Waker>,
    queue: String,
    signal: Arc<WakeSignal>,
}

impl Sleeper {
    pub(crate) fn new(wake_up: Arc<Waker>, queue: &str) -> Self {
        Self { wake_up, queue: queue.to_owned(), signal: Arc::default() }
    }

    /// True while producers notify.
    pub(crate) fn is_armed(&self) -> bool {
        self.signal.lock().is_some()
    }

    /// From now on producers notify, if the answer is yes: then look once more before waiting.
    pub(crate) async fn arm(&self) -> ArmResult {
        let (armed, response) = oneshot::channel();
        self.wake_up.send(Command::Arm {
            queue: self.queue.clone(),
            signal: Arc::clone(&self.signal),
            armed,
        });
        response.await.unwrap_or(ArmResult::Unavailable)
    }

    /// Producers need not notify any more: from now on nobody is to wait for the bell.
    pub(crate) fn disarm(&self) {
        let key = self.signal.lock().take();
        if let Some(key) = key {
            self.wake_up.send(Command::Disarm { signal: Arc::clone(&self.signal), key });
        }
    }

    /// Until a producer notifies or the lock is lost.
    pub(crate) async fn woken(&self) {
        self.signal.notify.notified().await;
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// The session that holds the locks and listens.
struct Session {
    server: Arc<Server>,
    lock: SqlStr,
    unlock: SqlStr,
    listener: Option<PgListener>,
    /// The next listener, on its way. Nobody waits for it: meanwhile claimers poll.
    connecting: Option<JoinHandle<Result<PgListener, sqlx::Error>>>,
    asleep: Vec<Arc<WakeSignal>>,
    reconnect_at: Option<Instant>,
}

impl Session {
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        loop {
            let result = tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.handle(command).await,
                    None => return,
                },
                notification = next_notification(self.listener.as_mut()) => notification.map(|notification| self.wake(&notification)),
                listener = connected(self.connecting.as_mut()) => {
                    self.connecting = None;
                    listener.map(|listener| self.listener = Some(listener))
                }
            };
            if let Err(error) = result {
                tracing::warn!(%error, "wake-up notifications are unavailable; polling idle queues instead");
                self.reset();
            }
        }
    }

    async fn handle(&mut self, command: Command) -> Result<(), sqlx::Error> {
        match command {
            Command::Arm { queue, signal, armed } => {
                let tried = self.try_lock(&queue).await;
                let (key, response) = *tried.as_ref().unwrap_or(&(0, ArmResult::Unavailable));
                if response == ArmResult::Armed {
                    *signal.lock() = Some(key);
                    self.asleep.push(Arc::clone(&signal));
                }
                let abandoned = armed.send(response).is_err().then(|| signal.lock().take()).flatten();
                if let Some(key) = abandoned {
                    self.release(&signal, key).await?;
                }
                tried.map(drop)
            }
            Command::Disarm { signal, key } => self.release(&signal, key).await,
        }
    }

    /// The queue's key, and who has its lock now.
    async fn try_lock(&mut self, queue: &str) -> Result<(i64, ArmResult), sqlx::Error> {
        let Some(listener) = self.listener.as_mut() else {
            self.connect();
            return Ok((0, ArmResult::Unavailable));
        };
        let query = sqlx::query(self.lock.clone()).bind(queue);
        let row = with_timeout(query.fetch_one(listener)).await?;
        let armed = match (row.try_get(1)?, row.try_get(2)?) {
            (true, _) => ArmResult::Armed,
            (false, true) => ArmResult::HeldByOtherRelay,
            (false, false) => ArmResult::Unavailable,
        };
        Ok((row.try_get(0)?, armed))
    }

    fn connect(&mut self) {
        if self.connecting.is_none() && self.reconnect_at.is_none_or(|time| Instant::now() >= time) {
            self.connecting =
                Some(tokio::spawn(with_timeout(listen(self.server.listener(LISTENER_TIMEOUT)))));
        }
    }

    async fn release(&mut self, signal: &Arc<WakeSignal>, key: i64) -> Result<(), sqlx::Error> {
        // Without it the lock went with its session.
        if !self.asleep.iter().any(|other| Arc::ptr_eq(other, signal)) {
            return Ok(());
        }
        self.asleep.retain(|other| !Arc::ptr_eq(other, signal));
        let Some(listener) = self.listener.as_mut() else { return Ok(()) };
        with_timeout(async { sqlx::query(self.unlock.clone()).bind(key).execute(listener).await.map(drop) })
            .await
    }

    /// Wakes those whose key the notification names.
    fn wake(&self, notification: &PgNotification) {
        let key = notification.payload().parse().ok();
        for signal in self.asleep.iter().filter(|signal| *signal.lock() == key) {
            signal.notify.notify_one();
        }
    }

    /// The locks went with the session: everybody wakes up and looks.
    fn reset(&mut self) {
        self.listener = None;
        self.reconnect_at = Some(Instant::now() + RECONNECT_DELAY);
        for signal in self.asleep.drain(..) {
            *signal.lock() = None;
            signal.notify.notify_one();
        }
    }
}

async fn listen(pool: PgPool) -> Result<PgListener, sqlx::Error> {
    let mut listener = PgListener::connect_with(&pool).await?;
    listener.listen(CHANNEL).await?;
    Ok(listener)
}

/// The next listener; never without one on its way.
async fn connected(
    connecting: Option<&mut JoinHandle<Result<PgListener, sqlx::Error>>>,
) -> Result<PgListener, sqlx::Error> {
    match connecting {
        Some(connecting) => connecting.await.unwrap_or(Err(sqlx::Error::WorkerCrashed)),
        None => std::future::pending().await,
    }
}

/// The next notification; an error when the connection is lost, and never without one.
async fn next_notification(listener: Option<&mut PgListener>) -> Result<PgNotification, sqlx::Error> {
    match listener {
        Some(listener) => listener.try_recv().await?.ok_or(sqlx::Error::PoolClosed),
        None => std::future::pending().await,
    }
}

async fn with_timeout<T>(operation: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    timeout(LISTENER_TIMEOUT, operation).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
}
