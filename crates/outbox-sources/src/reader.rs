//! Repeats the protocol's turns: decides how long to wait between them, and reports their results.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::status::SourceStatus;
use outbox_store::sources::SourceStore;
use outbox_store::{ExponentialBackoff, LogLimit};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::protocol::{MAX_ROWS, Protocol, Turn};
use crate::source::{Source, SourceError};

const STANDBY_INTERVAL: Duration = Duration::from_secs(5);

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
const ONCE_TIMEOUT: Duration = Duration::from_secs(20);
const ONCE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time limit for each of the last two steps, which only spare the next reader some work.
const CLOSE_STEP_TIMEOUT: Duration = Duration::from_millis(1500);

/// Keeps a holder's name within its column.
const MAX_NAME_BYTES: usize = 200;

/// Reads one source into the store. Its futures may be cancelled at any time.
pub struct Reader<'s> {
    protocol: Protocol<'s>,
    poll_interval: Duration,
    status: Arc<SourceStatus>,
    failures: u32,
    repeats: u32,
    failure_log: LogLimit,
}

impl<'s> Reader<'s> {
    /// `process` is the name that other processes report while this one has the lease.
    pub fn new(
        source: Box<dyn Source>,
        store: &'s dyn SourceStore,
        process: &str,
        poll_interval: Duration,
        status: Arc<SourceStatus>,
    ) -> Self {
        let name = &process[..process.floor_char_boundary(MAX_NAME_BYTES)];
        let protocol =
            Protocol::new(source, store, format!("{name}#{:08x}", rand::random::<u32>()), MAX_ROWS);
        Self { protocol, poll_interval, status, failures: 0, repeats: 0, failure_log: LogLimit::default() }
    }

    /// Copies rows until the future is dropped. It retries after any error.
    pub async fn run(&mut self) -> Infallible {
        loop {
            let started = Instant::now();
            match self.turn().await {
                Ok(Turn::Empty) => {
                    sleep(self.poll_interval.max(MAX_IDLE_WAIT.min(started.elapsed() * IDLE_WAIT_FACTOR)))
                        .await;
                }
                Ok(Turn::Standby(_)) => sleep(STANDBY_INTERVAL).await,
                Ok(turn) => self.wait(turn, self.poll_interval).await,
                Err(_) => sleep(ERROR_BACKOFF.pause(self.failures, rand::random())).await,
            }
        }
    }

    /// Returns once the store has every row that was committed before the call, whichever process has copied it.
    ///
    /// # Errors
    /// Fails if no row has been copied for 20 seconds.
    pub async fn copy_backlog(&mut self) -> Result<(), SourceError> {
        let (mut deadline, mut cause) = (Instant::now() + ONCE_TIMEOUT, None);
        let (mut last_seq, mut first_uncopied) = (None, i64::MIN);
        let mut step = async |reader: &mut Self| {
            let Some(uncopied) =
                reader.protocol.uncopied().await.inspect_err(|error| reader.failed(error))?
            else {
                return Ok(None);
            };
            if uncopied.first > *last_seq.get_or_insert(uncopied.highest) {
                return Ok(None);
            }
            let has_advanced = uncopied.first > first_uncopied;
            first_uncopied = first_uncopied.max(uncopied.first);
            Ok::<_, SourceError>(Some((has_advanced, reader.turn().await?)))
        };
        while let Some(result) = before(deadline, step(self)).await {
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
                Err(error) => {
                    cause = Some(error.to_string());
                    sleep(ONCE_RETRY_INTERVAL).await;
                }
            }
        }
        Err(gave_up(cause))
    }

    /// Deletes all finished rows, unless another process is responsible for that.
    ///
    /// # Errors
    /// Fails if no page has been swept for 20 seconds.
    pub async fn sweep_all(&mut self) -> Result<(), SourceError> {
        let (mut deadline, mut cause) = (Instant::now() + ONCE_TIMEOUT, None);
        self.protocol.restart_sweep();
        while let Some(result) = before(deadline, self.protocol.sweep_page()).await {
            match result {
                Ok(false) => return Ok(()),
                Ok(true) => deadline = Instant::now() + ONCE_TIMEOUT,
                Err(error) => {
                    cause = Some(error.to_string());
                    sleep(ONCE_RETRY_INTERVAL).await;
                }
            }
        }
        Err(gave_up(cause))
    }

    /// Deletes the finished rows and releases the lease, as far as that is possible in a short time.
    pub async fn close(mut self) {
        if self.protocol.has_lease() {
            let swept = timeout(CLOSE_STEP_TIMEOUT, self.sweep_all()).await;
            let released = timeout(CLOSE_STEP_TIMEOUT, self.protocol.release()).await;
            debug!(?swept, ?released, "closed the source");
        }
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
                    info!("the source is being read again");
                }
            }
            Err(error) => self.failed(error),
        }
        result
    }

    fn failed(&mut self, error: &SourceError) {
        self.failures += 1;
        let error = error.to_string();
        // The first error is often only a lost connection, and the next one has the cause.
        if self.failure_log.is_due() || self.status.report().error.as_ref() != Some(&error) {
            warn!(source = self.status.url(), error, "cannot read the source; retrying with backoff");
        }
        self.status.record_error(error, self.protocol.lag);
    }

    /// Waits for up to `interval`. That gives the latest batch time to finish, so that most rows are deleted without being marked.
    async fn wait(&mut self, turn: Turn, interval: Duration) {
        match turn {
            Turn::Empty | Turn::CaughtUp | Turn::Standby(_) => sleep(interval).await,
            Turn::Backlog => {
                let deadline = Instant::now() + interval;
                while self.protocol.shrink_batch().await && Instant::now() < deadline {
                    sleep(BATCH_CHECK_INTERVAL).await;
                }
            }
            Turn::Repeat if self.repeats > 1 => sleep(interval.min(REPEAT_INTERVAL)).await,
            Turn::Repeat | Turn::MorePages => {}
        }
    }
}

/// Runs `step` until the deadline. `timeout_at` alone would never stop a step that fails without waiting.
async fn before<T>(deadline: Instant, step: impl Future<Output = T>) -> Option<T> {
    if Instant::now() < deadline { timeout_at(deadline, step).await.ok() } else { None }
}

fn gave_up(cause: Option<String>) -> SourceError {
    let cause = cause.as_deref().unwrap_or("the source or the store does not respond");
    format!("gave up after {} seconds: {cause}", ONCE_TIMEOUT.as_secs()).into()
}

#[cfg(test)]
#[path = "reader_tests.rs"]
mod tests;
