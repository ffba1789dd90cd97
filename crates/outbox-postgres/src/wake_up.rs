//! Wakes idle claimers with `LISTEN` and `NOTIFY`.
//!
//! Each queue has an advisory lock, the wake-up lock. Producers send notifications only while a relay holds
//! that lock (see the trigger function `outbox_on_insert`). A claimer that holds its queue's lock is *armed*.
//!
//! One background session per store listens for all queues and holds the locks on behalf of the claimers. A
//! claimer requests its lock from that session, and then waits for its [`WakeSignal`].

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use outbox_store::StoreError;
use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::{PgListener, PgNotification};
use sqlx::{Row, SqlStr};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::error::store_error;
use crate::idle_connections::Counted;
use crate::server::Server;

const CHANNEL: &str = "outbox_wake_up";

/// The timeout for each of the listener's statements.
const LISTENER_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay before the listener reconnects after a failure. Claimers poll in the meantime.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// The signal through which the listener wakes one claimer.
#[derive(Debug, Default)]
struct WakeSignal {
    notify: Notify,
    /// The key of the wake-up lock, or `None` while the claimer does not hold it.
    lock: Mutex<Option<i64>>,
}

impl WakeSignal {
    fn lock(&self) -> MutexGuard<'_, Option<i64>> {
        self.lock.lock()
    }
}

/// The result of trying to take a queue's wake-up lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArmResult {
    /// The lock was acquired, and producers will now notify this claimer.
    Armed,
    /// Another relay holds the lock, so notifications for this queue wake that relay.
    HeldByOtherRelay,
    /// An open producer transaction holds the lock in shared mode, or the listener is not connected.
    Unavailable,
}

enum Command {
    Arm { queue: String, signal: Arc<WakeSignal>, armed: oneshot::Sender<ArmResult> },
    Disarm { signal: Arc<WakeSignal>, key: i64 },
}

/// A handle to the store's listener task, which starts when the first claimer goes idle.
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
                counted: None,
                connecting: None,
                asleep: Vec::new(),
                reconnect_at: None,
            };
            tokio::spawn(session.run(receiver));
            sender
        });
        // If the listener task has exited, claimers cannot enable notifications and fall back to polling.
        let _ = commands.send(command);
    }
}

/// A claimer's handle for enabling and awaiting notifications.
pub(crate) struct Sleeper {
    wake_up: Arc<Waker>,
    queue: String,
    signal: Arc<WakeSignal>,
}

impl Sleeper {
    pub(crate) fn new(wake_up: Arc<Waker>, queue: &str) -> Self {
        Self { wake_up, queue: queue.to_owned(), signal: Arc::default() }
    }

    /// Returns whether this claimer holds the wake-up lock.
    pub(crate) fn is_armed(&self) -> bool {
        self.signal.lock().is_some()
    }

    /// Tries to take the wake-up lock. On success, the caller must claim once more before waiting, because
    /// earlier commits sent no notification.
    pub(crate) async fn arm(&self) -> ArmResult {
        let (armed, response) = oneshot::channel();
        self.wake_up.send(Command::Arm {
            queue: self.queue.clone(),
            signal: Arc::clone(&self.signal),
            armed,
        });
        response.await.unwrap_or(ArmResult::Unavailable)
    }

    /// Releases the wake-up lock, so that producers stop notifying. Do not rely on [`Self::woken`]
    /// afterwards.
    pub(crate) fn disarm(&self) {
        let key = self.signal.lock().take();
        if let Some(key) = key {
            self.wake_up.send(Command::Disarm { signal: Arc::clone(&self.signal), key });
        }
    }

    /// Waits until a producer sends a notification or the wake-up lock is lost.
    pub(crate) async fn woken(&self) {
        self.signal.notify.notified().await;
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// The database session that holds the wake-up locks and listens for notifications.
struct Session {
    server: Arc<Server>,
    lock: SqlStr,
    unlock: SqlStr,
    listener: Option<PgListener>,
    /// Set together with `listener`.
    counted: Option<Counted>,
    /// The connection attempt in progress. Claimers keep polling until the listener is connected.
    connecting: Option<JoinHandle<Result<PgListener, StoreError>>>,
    asleep: Vec<Arc<WakeSignal>>,
    reconnect_at: Option<Instant>,
}

impl Session {
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        loop {
            let result = tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.handle(command).await.map_err(store_error),
                    None => return,
                },
                received = next_notification(self.listener.as_mut()) => {
                    received.map(|notification| self.wake(&notification)).map_err(store_error)
                }
                listener = connected(self.connecting.as_mut()) => {
                    self.connecting = None;
                    listener.map(|listener| self.start_listening(listener))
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

    /// Tries to take the queue's wake-up lock. Returns the lock's key and the result.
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

    fn start_listening(&mut self, listener: PgListener) {
        if self.reconnect_at.take().is_some() {
            tracing::info!("wake-up notifications are available again");
        }
        (self.listener, self.counted) = (Some(listener), Some(Counted::new()));
    }

    fn connect(&mut self) {
        if self.connecting.is_none() && self.reconnect_at.is_none_or(|time| Instant::now() >= time) {
            let server = Arc::clone(&self.server);
            self.connecting =
                Some(tokio::spawn(async move { server.listen(CHANNEL, LISTENER_TIMEOUT).await }));
        }
    }

    async fn release(&mut self, signal: &Arc<WakeSignal>, key: i64) -> Result<(), sqlx::Error> {
        // If this claimer is not in the list, its wake-up lock was already released when the previous session
        // ended.
        if !self.asleep.iter().any(|other| Arc::ptr_eq(other, signal)) {
            return Ok(());
        }
        self.asleep.retain(|other| !Arc::ptr_eq(other, signal));
        let Some(listener) = self.listener.as_mut() else { return Ok(()) };
        with_timeout(async { sqlx::query(self.unlock.clone()).bind(key).execute(listener).await.map(drop) })
            .await
    }

    /// Wakes the claimers whose lock key matches the notification's payload.
    fn wake(&self, notification: &PgNotification) {
        let key = notification.payload().parse().ok();
        for signal in self.asleep.iter().filter(|signal| *signal.lock() == key) {
            signal.notify.notify_one();
        }
    }

    /// Drops the connection, which releases all its locks, and wakes every claimer so that it resumes
    /// polling.
    fn reset(&mut self) {
        (self.listener, self.counted) = (None, None);
        self.reconnect_at = Some(Instant::now() + RECONNECT_DELAY);
        for signal in self.asleep.drain(..) {
            *signal.lock() = None;
            signal.notify.notify_one();
        }
    }
}

/// Waits for the connection attempt to finish. Never completes if no attempt is in progress.
async fn connected(
    connecting: Option<&mut JoinHandle<Result<PgListener, StoreError>>>,
) -> Result<PgListener, StoreError> {
    match connecting {
        Some(connecting) => connecting.await.unwrap_or_else(|error| Err(StoreError::Failed(error.into()))),
        None => std::future::pending().await,
    }
}

/// Waits for the next notification. Fails if the connection is lost, and never completes if there is no
/// listener.
async fn next_notification(listener: Option<&mut PgListener>) -> Result<PgNotification, sqlx::Error> {
    let lost = || io::Error::new(io::ErrorKind::ConnectionAborted, "the connection was closed").into();
    match listener {
        Some(listener) => listener.try_recv().await?.ok_or_else(lost),
        None => std::future::pending().await,
    }
}

async fn with_timeout<T>(operation: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    timeout(LISTENER_TIMEOUT, operation).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
}
