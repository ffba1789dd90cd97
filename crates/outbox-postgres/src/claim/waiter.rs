//! Waits between the claims of one queue, and chooses between notifications and polling.
//!
//! See "Wake-ups" in `crates/outbox-store/PROTOCOL.md`.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::QueuePolicy;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::idle_poller::{IdlePoller, IdleQueue};
use super::scan_cursor::ScanCursor;
use super::wake_up::{Role, Sleeper};

/// The range of the wait between claims while a claimer is polling. The wait doubles until a claim finds rows.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A queue is quiet after this time without rows. Its claimer then tries to sleep until it is woken.
const QUIET_TIME: Duration = Duration::from_millis(8);

/// The range of the random delay between attempts to take a wake-up lock that another relay holds. The
/// attempt is repeated because the other relay may have stopped without a handover.
const ARM_RETRY_INTERVAL: std::ops::Range<Duration> = Duration::from_secs(4)..Duration::from_secs(8);

/// A queue is busy after this many claims without a quiet time. Claims that empty a queue of events must
/// also add up to [`BUSY_EVENTS`], because turning notifications on again costs two claims.
const BUSY_CLAIMS: usize = 3;
const BUSY_EVENTS: usize = 64;

/// A busy queue often has one empty interval by chance. It then gets another, of at most this length.
const MAX_EXTRA_INTERVAL: Duration = Duration::from_millis(25);

pub(crate) struct Waiter {
    policy: Arc<QueuePolicy>,
    idle_poller: Arc<IdlePoller>,
    /// `None` if notifications are disabled.
    sleeper: Option<Sleeper>,
    /// When to try for the wake-up lock again, after finding that another relay holds it.
    retry_arm_at: Instant,
    /// The duration of the next wait while polling.
    poll_interval: Duration,
    streak: Streak,
    /// The start of the last claim that returned events.
    events_at: Option<Instant>,
    pause: Pause,
}

/// What the claims have returned since the queue was last quiet.
#[derive(Default)]
struct Streak {
    claims: usize,
    events: usize,
    /// Whether the queue is busy, but the last claim found nothing.
    has_gap: bool,
}

/// The state between two claims that query the database.
#[derive(Default)]
struct Pause {
    /// When the next delayed row or retry is due.
    due_at: Option<Instant>,
    /// Whether the last claim left no waiting rows.
    left_nothing: bool,
    /// Whether it claimed nothing, but found rows in flight.
    was_held: bool,
    /// The start of the last claim, if the claimer has held the wake-up lock ever since.
    watched_since: Option<Instant>,
    /// Whether an interval has ended, and the queue has not been quiet since.
    has_lingered: bool,
    /// The queue's registration with the idle poller.
    idle: Option<Arc<IdleQueue>>,
    /// Whether the idle poller considered the queue empty when the last wait ended.
    is_known_empty: bool,
}

impl Pause {
    /// Returns whether the last claim found the queue empty, or took all its waiting rows. A drain waits for the rows
    /// that other relays have in flight, and the idle poller does not see those.
    fn was_emptied(&self) -> bool {
        self.left_nothing && !self.was_held
    }
}

impl Waiter {
    pub(super) fn new(idle_poller: Arc<IdlePoller>, policy: Arc<QueuePolicy>) -> Self {
        Self {
            sleeper: idle_poller.waker.as_ref().map(|waker| Sleeper::new(Arc::clone(waker), &policy.name)),
            policy,
            idle_poller,
            retry_arm_at: Instant::now(),
            poll_interval: MIN_POLL_INTERVAL,
            streak: Streak::default(),
            events_at: None,
            pause: Pause::default(),
        }
    }

    /// Returns whether the next claim can skip the database.
    pub(super) fn take_known_empty(&mut self) -> bool {
        std::mem::take(&mut self.pause.is_known_empty)
    }

    /// Returns whether the last claim left nothing, and no row that it knew of has become due since.
    pub(super) fn expects_only_new_rows(&self) -> bool {
        self.pause.left_nothing && self.pause.due_at.is_none_or(|at| at > Instant::now())
    }

    /// See [`outbox_store::jobs::JobClaimer::skip_claim`].
    pub(crate) fn skip_claim(&mut self, poll_interval: Duration) -> Option<Duration> {
        let poll_at = self.pause.watched_since? + poll_interval;
        let time_left = poll_at.checked_duration_since(Instant::now())?;
        if !self.expects_only_new_rows() || !self.sleeper.as_ref()?.is_undisturbed() {
            return None;
        }
        self.record_nothing();
        Some(time_left)
    }

    /// Makes the next claim query the database, because the queue may have rows that no notification will announce.
    pub(crate) fn require_claim(&mut self) {
        self.pause.watched_since = None;
    }

    /// Returns whether the next claim only polls an emptied queue at the end of the interval. One relay is
    /// enough for that.
    pub(super) fn is_periodic_claim(&self) -> bool {
        self.pause.has_lingered && self.pause.was_emptied() && self.pause.idle.is_none() && !self.is_armed()
    }

    /// Leaves the queue to another relay. Returns `false` if this claimer is the one that producers notify.
    pub(super) fn try_yield(&self) -> bool {
        let can_yield = !self.is_armed();
        if can_yield {
            self.disarm();
        }
        can_yield
    }

    /// Releases the wake-up lock, or stops waiting for it.
    pub(super) fn disarm(&self) {
        if let Some(sleeper) = &self.sleeper {
            sleeper.disarm();
        }
    }

    /// Starts the interval again, because another relay has claimed during it.
    pub(super) fn restart_interval(&mut self) {
        self.events_at = Some(Instant::now());
    }

    pub(super) fn start_claim(&mut self) {
        self.pause = Pause { watched_since: self.is_armed().then(Instant::now), ..Pause::default() };
        if let Some(sleeper) = &self.sleeper {
            sleeper.start_claim();
        }
    }

    /// Records what any claim has left in the queue.
    pub(super) fn record_remainder(
        &mut self,
        left_nothing: bool,
        was_held: bool,
        next_due: Option<Duration>,
    ) {
        (self.pause.left_nothing, self.pause.was_held) = (left_nothing, was_held);
        self.pause.due_at = next_due.and_then(|due| Instant::now().checked_add(due));
    }

    /// Records a claim that has found nothing. Polling is pointless if notifications are on.
    pub(super) fn record_nothing(&mut self) {
        if self.streak.events >= BUSY_EVENTS && !self.streak.has_gap && !self.is_armed() {
            self.streak.has_gap = true;
            self.keep_polling();
        } else {
            self.streak = Streak::default();
        }
        if self.is_armed() {
            self.stop_polling();
        }
    }

    pub(crate) fn record_jobs(&mut self, may_have_more: bool) {
        self.record_rows(may_have_more, true);
    }

    pub(super) fn record_events(&mut self, count: usize, has_more: bool, sent_at: Instant) {
        self.events_at = Some(sent_at);
        self.streak.has_gap = false;
        self.streak.events = self.streak.events.saturating_add(count);
        self.record_rows(has_more, has_more || self.streak.events >= BUSY_EVENTS);
        if !has_more && (self.is_armed() || self.streak.events == 1) {
            self.stop_polling();
        }
    }

    /// Turns notifications off if the queue is busy, because they would only slow producers down.
    fn record_rows(&mut self, may_have_more: bool, may_be_busy: bool) {
        self.keep_polling();
        self.streak.claims = self.streak.claims.saturating_add(1);
        match &self.sleeper {
            Some(sleeper) if may_be_busy && self.streak.claims >= BUSY_CLAIMS => sleeper.disarm(),
            Some(sleeper) => sleeper.record_rows(may_have_more),
            None => {}
        }
    }

    /// See [`outbox_store::Claimer::linger`].
    pub(super) async fn linger(&mut self, interval: Duration, cursor: &ScanCursor) {
        let Some(events_at) = self.events_at.filter(|_| !interval.is_zero()) else { return };
        let extra = if self.streak.has_gap { interval.min(MAX_EXTRA_INTERVAL) } else { Duration::ZERO };
        let end = events_at + interval + extra;
        if let Some(sleeper) = &self.sleeper {
            sleeper.keep_lock_until(end);
        }
        while Instant::now() + MAX_POLL_INTERVAL < end {
            sleep(MAX_POLL_INTERVAL).await;
            if self.idle_poller.has_backlog(&self.policy, cursor).await {
                return self.keep_polling();
            }
        }
        // Even a sleep that has already ended can wait for the next timer tick.
        if Instant::now() < end {
            sleep_until(end).await;
        }
        self.pause.has_lingered = self.streak.claims > 0;
    }

    /// See [`outbox_store::Claimer::wait`].
    pub(super) async fn wait(&mut self, at_most: Duration, cursor: &ScanCursor) {
        self.pause.is_known_empty = false;
        if self.pause.has_lingered && self.poll_interval < QUIET_TIME {
            // The interval takes the place of the short polls.
            return self.stop_polling();
        }
        let until_due = self.pause.due_at.map(|at| at.saturating_duration_since(Instant::now()));
        let at_most = until_due.map_or(at_most, |until_due| until_due.min(at_most));
        if self.poll_interval >= QUIET_TIME {
            match self.prepare_to_sleep(at_most).await {
                SleepDecision::ClaimFirst => return,
                SleepDecision::Sleep => return self.wait_while_idle(at_most, cursor).await,
                SleepDecision::KeepPolling => {}
            }
        }
        sleep(self.poll_interval.min(at_most)).await;
        self.poll_interval = (self.poll_interval * 2).min(MAX_POLL_INTERVAL);
    }

    fn is_armed(&self) -> bool {
        self.sleeper.as_ref().is_some_and(|sleeper| sleeper.role() == Role::Armed)
    }

    /// Makes the next wait a short one.
    fn keep_polling(&mut self) {
        self.poll_interval = MIN_POLL_INTERVAL;
    }

    /// Makes the next wait try to sleep.
    fn stop_polling(&mut self) {
        self.poll_interval = self.poll_interval.max(QUIET_TIME);
    }

    async fn prepare_to_sleep(&mut self, at_most: Duration) -> SleepDecision {
        let Some(sleeper) = &self.sleeper else { return SleepDecision::Sleep };
        match sleeper.role() {
            Role::Armed => return SleepDecision::Sleep,
            Role::Standby if Instant::now() < self.retry_arm_at => return SleepDecision::Sleep,
            Role::Standby | Role::Polling => {}
        }
        self.pause.watched_since = None;
        self.retry_arm_at = Instant::now() + rand::random_range(ARM_RETRY_INTERVAL);
        match timeout(at_most, sleeper.arm()).await {
            Ok(Role::Armed) => SleepDecision::ClaimFirst,
            Ok(Role::Standby) => SleepDecision::Sleep,
            Ok(Role::Polling) | Err(_) => SleepDecision::KeepPolling,
        }
    }

    /// Waits until a notification or the idle poller reports that the queue may have rows, or until `at_most`
    /// has elapsed.
    async fn wait_while_idle(&mut self, at_most: Duration, cursor: &ScanCursor) {
        let (pause, began) = (&mut self.pause, Instant::now());
        let idle = pause.idle.get_or_insert_with(|| {
            self.idle_poller.register(IdleQueue::new(&self.policy.name, cursor.clone()))
        });
        let woken = async {
            match &self.sleeper {
                Some(sleeper) => sleeper.woken().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = woken => {}
            () = idle.may_have_rows() => {}
            () = sleep(at_most) => {
                let is_due = pause.due_at.is_some_and(|at| at <= Instant::now());
                pause.is_known_empty = idle.is_empty() && !is_due && pause.was_emptied();
            }
        }
        if began.elapsed() >= QUIET_TIME {
            self.streak = Streak::default();
        }
    }
}

/// Whether an idle claimer can stop polling and sleep until it is woken.
enum SleepDecision {
    Sleep,
    /// Notifications have only just been enabled, so one more claim must find the rows committed before that.
    ClaimFirst,
    /// The claimer must keep polling. Either an open producer transaction will commit without sending a
    /// notification, or the listener is not connected.
    KeepPolling,
}
