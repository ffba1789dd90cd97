//! Repeats the protocol's turns: decides how long to wait between them, and reports their results.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::status::SourceStatus;
use outbox_store::{ExponentialBackoff, LogLimit};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::protocol::{Backlog, MIN_SWEEP_INTERVAL, Protocol, Turn};
use crate::scheduler::{Activity, Scheduler, Slot};
use crate::source::SourceError;

const STANDBY_INTERVAL: Duration = Duration::from_secs(5);

/// How often to expand a pattern, and to look at a match that has no tables.
pub(crate) const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// A source that has had no new row for this long shares a budget of looks with the other idle ones.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// When that budget delays an idle source, its held rows are swept only once in this many looks.
const IDLE_SWEEP_FACTOR: u32 = 10;

/// An old transaction makes reading the marks slow, so the time between sweeps is this many times as long, up to the maximum.
const SLOW_SWEEP_FACTOR: u32 = 100;
const MAX_SLOW_SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The jitter halves a pause at most, so the first one is 1 to 2 seconds.
const ERROR_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_secs(2), longest: Duration::from_secs(10) };

/// An old transaction makes looking at an empty table slow, so the wait is this many times as long as the look, up to the maximum.
const IDLE_WAIT_FACTOR: u32 = 10;
const MAX_IDLE_WAIT: Duration = Duration::from_secs(5);

/// The longest wait before a turn that must be repeated again, and between the turns of `--once`.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A reset or a race needs few repeats. This many in a row are reported as an error.
const MAX_REPEATS: u32 = 20;

/// How often to check whether a full batch is finished.
const BATCH_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// How long `--once` waits without progress, which is longer than the lease of a process that has died.
pub(crate) const ONCE_TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const ONCE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time limit for each of the last two steps, which only spare the next reader some work.
const CLOSE_STEP_TIMEOUT: Duration = Duration::from_millis(1500);

/// Reads one source into the store. Its futures may be cancelled at any time.
pub(crate) struct Reader<'s> {
    protocol: Protocol<'s>,
    poll_interval: Duration,
    scheduler: Arc<Scheduler>,
    status: Arc<SourceStatus>,
    failures: u32,
    repeats: u32,
    failure_log: LogLimit,
}

impl<'s> Reader<'s> {
    pub(crate) fn new(
        protocol: Protocol<'s>,
        poll_interval: Duration,
        scheduler: Arc<Scheduler>,
        status: Arc<SourceStatus>,
    ) -> Self {
        Self {
            protocol,
            poll_interval,
            scheduler,
            status,
            failures: 0,
            repeats: 0,
            failure_log: LogLimit::default(),
        }
    }

    /// Copies rows until the future is dropped. It retries after any error.
    pub(crate) async fn run(&mut self) -> Infallible {
        loop {
            let slot = self.slot().await;
            let started = Instant::now();
            let turn = self.turn().await;
            drop(slot);
            match turn {
                Ok(Turn::Empty) => {
                    self.rest(
                        self.poll_interval.max(MAX_IDLE_WAIT.min(started.elapsed() * IDLE_WAIT_FACTOR)),
                    )
                    .await;
                }
                Ok(Turn::CaughtUp) => self.rest(self.poll_interval).await,
                Ok(Turn::Standby(_)) => self.rest(STANDBY_INTERVAL).await,
                Ok(turn) => self.wait(turn, self.poll_interval).await,
                Err(error) if self.skips(&error) => self.rest(DISCOVERY_INTERVAL).await,
                Err(_) => self.rest(ERROR_BACKOFF.pause(self.failures, rand::random())).await,
            }
        }
    }

    /// Returns once the store has every row that was committed before the call, whichever process has copied it.
    ///
    /// # Errors
    /// Fails if no row has been copied for 20 seconds.
    pub(crate) async fn copy_backlog(&mut self) -> Result<(), SourceError> {
        let (mut deadline, mut cause) = (Instant::now() + ONCE_TIMEOUT, None);
        let (mut last_seq, mut first_uncopied, mut unchecked) = (None, i64::MIN, Some(i64::MIN));
        let mut step = async |reader: &mut Self| {
            let backlog = reader.protocol.backlog(&mut unchecked).await;
            let first = match backlog.inspect_err(|error| reader.failed(error))? {
                Backlog::Checking => return Ok(Some((true, Turn::MorePages))),
                Backlog::Uncopied { first, highest } if first <= *last_seq.get_or_insert(highest) => first,
                Backlog::Uncopied { .. } | Backlog::Copied => return Ok(None),
            };
            let has_advanced = first > first_uncopied;
            first_uncopied = first_uncopied.max(first);
            Ok::<_, SourceError>(Some((has_advanced, reader.turn().await?)))
        };
        loop {
            let slot = self.slot_extending(&mut deadline).await;
            let result = before(deadline, step(self)).await.ok_or_else(|| gave_up(cause.take()))?;
            drop(slot);
            match result {
                Ok(None) => {
                    self.status.record_turn(Duration::ZERO);
                    return Ok(());
                }
                Ok(Some((has_advanced, turn))) => {
                    cause = match &turn {
                        Turn::Standby(holder) => {
                            Some(format!("{holder} has its lease, and copies nothing into this store"))
                        }
                        _ => None,
                    };
                    if has_advanced || !matches!(turn, Turn::Standby(_) | Turn::Repeat) {
                        deadline = Instant::now() + ONCE_TIMEOUT;
                    }
                    self.wait(turn, self.poll_interval.min(REPEAT_INTERVAL)).await;
                }
                Err(error) if self.skips(&error) => return Ok(()),
                Err(error) => {
                    cause = Some(error.to_string());
                    sleep(ONCE_RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Deletes all finished rows, unless another process is responsible for that.
    ///
    /// # Errors
    /// Fails if no page has been swept for 20 seconds.
    pub(crate) async fn sweep_all(&mut self) -> Result<(), SourceError> {
        let (mut deadline, mut cause) = (Instant::now() + ONCE_TIMEOUT, None);
        self.protocol.restart_sweep();
        loop {
            let slot = self.slot_extending(&mut deadline).await;
            let result =
                before(deadline, self.protocol.sweep_page()).await.ok_or_else(|| gave_up(cause.take()))?;
            drop(slot);
            match result {
                Ok(false) => return Ok(()),
                Ok(true) => deadline = Instant::now() + ONCE_TIMEOUT,
                Err(error) if self.skips(&error) => return Ok(()),
                Err(error) => {
                    cause = Some(error.to_string());
                    sleep(ONCE_RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Deletes the finished rows and releases the lease, as far as that is possible in a short time.
    pub(crate) async fn close(&mut self) {
        if self.protocol.has_lease() {
            let swept = timeout(CLOSE_STEP_TIMEOUT, self.sweep_all()).await;
            let release = async {
                let _slot = self.slot().await;
                self.protocol.release().await
            };
            let released = timeout(CLOSE_STEP_TIMEOUT, release).await;
            debug!(tenant = self.protocol.tenant(), ?swept, ?released, "closed the source");
        }
    }

    fn activity(&self) -> Activity {
        match self.protocol.copied_at {
            _ if self.failures > 0 => Activity::Failing,
            Some(at) if at.elapsed() < IDLE_AFTER => Activity::Busy,
            _ => Activity::Idle,
        }
    }

    async fn slot(&mut self) -> Slot {
        self.scheduler.slot(self.activity()).await
    }

    /// Waiting for other tenants does not count against a source's deadline.
    async fn slot_extending(&mut self, deadline: &mut Instant) -> Slot {
        let started = Instant::now();
        let slot = self.slot().await;
        *deadline += started.elapsed();
        slot
    }

    /// Returns whether the error only means that a match of the pattern is not a tenant.
    fn skips(&self, error: &SourceError) -> bool {
        self.protocol.tenant().is_some() && matches!(error, SourceError::Absent(_) | SourceError::IsStore)
    }

    async fn turn(&mut self) -> Result<Turn, SourceError> {
        let mut result = self.protocol.turn(Instant::now()).await;
        self.repeats = if matches!(result, Ok(Turn::Repeat)) { self.repeats + 1 } else { 0 };
        if self.repeats >= MAX_REPEATS {
            result = Err("the token in outbox_reader keeps changing; check that source.url leads to the primary, and that all its \
                          readers use the same store"
                .into());
        }
        match &result {
            Ok(Turn::Repeat) => {}
            Ok(turn) => {
                match turn {
                    Turn::Standby(holder) => self.status.record_standby(holder),
                    _ => self.status.record_turn(self.protocol.lag),
                }
                self.failures = 0;
                if self.failure_log.reset() {
                    info!(tenant = self.protocol.tenant(), "the source is being read again");
                }
            }
            Err(error) => self.failed(error),
        }
        result
    }

    fn failed(&mut self, error: &SourceError) {
        if self.skips(error) {
            self.failures = 0;
            return self.status.record_absent();
        }
        self.failures += 1;
        let (source, tenant, error) = (self.status.url(), self.protocol.tenant(), error.to_string());
        // The first error is often only a lost connection, and the next one has the cause.
        if self.status.record_error(&error, self.protocol.lag) | self.failure_log.is_due() {
            warn!(source, tenant, error, "cannot read the source; retrying with backoff");
        }
    }

    /// Waits for `interval` after a turn that has left nothing to do. A source that is idle or has no connection then waits for its share of the looks.
    async fn rest(&mut self, interval: Duration) {
        sleep(interval).await;
        let delay =
            self.scheduler.pace_look(self.protocol.look_interval(self.activity() == Activity::Idle)).await;
        let after_slow_sweep = MAX_SLOW_SWEEP_INTERVAL.min(self.protocol.marks_read_time * SLOW_SWEEP_FACTOR);
        self.protocol.sweep_interval =
            MIN_SWEEP_INTERVAL.max(delay * IDLE_SWEEP_FACTOR).max(after_slow_sweep);
    }

    /// Gives the latest batch time to finish, so that most rows are deleted without being marked. A full one gets `interval` again
    /// whenever half of it has finished.
    async fn wait(&mut self, turn: Turn, interval: Duration) {
        match turn {
            Turn::Empty | Turn::CaughtUp | Turn::Standby(_) => sleep(interval).await,
            Turn::Backlog => {
                let (mut deadline, mut before) = (Instant::now(), usize::MAX);
                // If all slots are taken, the wait for the next one gives the batch its time.
                while let Some(slot) = self.scheduler.spare_slot()
                    && let remaining @ 1.. = self.protocol.shrink_batch().await
                {
                    drop(slot);
                    if std::mem::replace(&mut before, remaining) > remaining {
                        deadline = Instant::now() + interval;
                    } else if Instant::now() >= deadline {
                        break;
                    }
                    sleep(BATCH_CHECK_INTERVAL).await;
                }
            }
            Turn::Repeat if self.repeats > 1 => sleep(interval.min(REPEAT_INTERVAL)).await,
            Turn::Repeat | Turn::MorePages => {}
        }
    }
}

/// Runs `step` until the deadline. `timeout_at` alone would never stop a step that fails without waiting.
pub(crate) async fn before<T>(deadline: Instant, step: impl Future<Output = T>) -> Option<T> {
    if Instant::now() < deadline { timeout_at(deadline, step).await.ok() } else { None }
}

pub(crate) fn gave_up(cause: Option<String>) -> SourceError {
    let cause = cause.as_deref().unwrap_or("the source or the store does not respond");
    format!("gave up after {} seconds: {cause}", ONCE_TIMEOUT.as_secs()).into()
}

#[cfg(test)]
#[path = "reader_tests.rs"]
mod tests;
