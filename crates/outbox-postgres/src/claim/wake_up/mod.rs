//! Wakes idle claimers with `LISTEN` and `NOTIFY`.
//!
//! Each queue has an advisory lock, the wake-up lock. Producers send notifications only while a relay holds
//! that lock (see the trigger function `outbox_on_insert`). A claimer that holds its queue's lock is *armed*, and only
//! that claimer reacts to them, so that a new row does not cost one claim per idle process.
//!
//! The other idle claimers are on *standby*. If the armed claimer leaves rows unclaimed, for example because all its
//! slots are taken, its lock is handed over to one of them.
//!
//! One background [`Session`] per store listens for all queues and holds the locks on behalf of the claimers.

mod session;
mod signal;

use std::sync::{Arc, OnceLock};

use sqlx::SqlStr;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use self::session::{Command, Session};
pub(crate) use self::signal::Role;
use self::signal::WakeSignal;
use crate::connection::server::Server;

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
            let session = Session::new(Arc::clone(&self.server), self.lock.clone(), self.unlock.clone());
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
    signal: Arc<WakeSignal>,
}

impl Sleeper {
    pub(crate) fn new(wake_up: Arc<Waker>, queue: &str) -> Self {
        Self { wake_up, signal: Arc::new(WakeSignal::new(queue)) }
    }

    pub(crate) fn role(&self) -> Role {
        self.signal.role()
    }

    /// Tries to take the wake-up lock, and returns the claimer's new role. If that is [`Role::Armed`], the caller must
    /// claim once more before waiting, because earlier commits sent no notification.
    pub(crate) async fn arm(&self) -> Role {
        let (reply, response) = oneshot::channel();
        self.wake_up.send(Command::Arm { signal: Arc::clone(&self.signal), reply });
        response.await.unwrap_or(Role::Polling)
    }

    /// Releases the wake-up lock, so that producers stop notifying, or ends the standby.
    pub(crate) fn disarm(&self) {
        if self.signal.set_role(Role::Polling) != Role::Polling {
            self.wake_up.send(Command::Review);
        }
    }

    /// Records that a claim starts, which takes care of the rows that have been committed so far.
    pub(crate) fn start_claim(&self) {
        self.signal.clear_unclaimed();
    }

    /// Records that a claim has returned rows. `may_have_more` is true unless it is known to have left none.
    pub(crate) fn record_rows(&self, may_have_more: bool) {
        match self.role() {
            Role::Armed if may_have_more => {
                self.signal.mark_unclaimed();
                self.wake_up.send(Command::Review);
            }
            Role::Standby => self.disarm(),
            Role::Armed | Role::Polling => {}
        }
    }

    /// Returns whether the claimer holds the wake-up lock, and has not been woken since its last claim started.
    pub(crate) fn is_undisturbed(&self) -> bool {
        self.role() == Role::Armed && !self.signal.may_have_unclaimed_rows()
    }

    /// Postpones any handover until `end`, or until the next claim.
    pub(crate) fn keep_lock_until(&self, end: Instant) {
        self.signal.linger_until(end);
    }

    /// Waits until a producer sends a notification or the claimer's role changes.
    pub(crate) async fn woken(&self) {
        self.signal.woken().await;
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        self.disarm();
    }
}
