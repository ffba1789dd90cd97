//! The waits between two claims. Each has a time limit, and also ends at shutdown.

use std::pin::pin;
use std::time::Duration;

use outbox_runtime::process::claim_pacing::{IDLE_POLL_INTERVAL, MIN_DELAY};
use outbox_sinks::internal::LineWaker;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::trace;

use super::{Mode, QueueLoop};

/// After a claim that found only keys in flight, new events wait [`HELD_PAUSE_FACTOR`] times as long as that claim
/// took, within these bounds. They often belong to the same keys, and each fruitless claim costs the database CPU time.
const MIN_HELD_PAUSE: Duration = Duration::from_millis(3);
const MAX_HELD_PAUSE: Duration = Duration::from_millis(35);
const HELD_PAUSE_FACTOR: u32 = 6;

impl QueueLoop {
    fn claim_interval(&self) -> Duration {
        if self.mode == Mode::Once { Duration::ZERO } else { self.queue.claim_interval }
    }

    /// Waits until an emptied queue may have events again.
    pub(super) async fn wait_for_rows(&mut self, at_most: Duration) {
        let (began, interval) = (Instant::now(), self.claim_interval());
        let new_rows = async {
            self.claimer.linger(interval).await;
            self.claimer.wait(at_most).await;
        };
        tokio::select! {
            () = self.stop.cancelled() => return,
            _ = unless_woken(&mut self.line_waker, until_changed(&mut self.requeued, new_rows)) => {}
        }
        // Avoid a busy loop if `claimer.wait` keeps returning immediately.
        self.pause_until(began + MIN_DELAY).await;
    }

    /// Waits until a key in flight is settled, by this relay or another, or until events with other keys are written.
    pub(super) async fn wait_for_other_keys(&mut self, claim_took: Duration) {
        // Only a claim finds a key that another relay has settled, so a long interval must not apply.
        let interval = self.claim_interval().min(MAX_HELD_PAUSE);
        let claimer = &mut self.claimer;
        let at_most =
            if claimer.hears_settles() { IDLE_POLL_INTERVAL } else { self.pacing.after_in_flight() };
        let pause = (claim_took * HELD_PAUSE_FACTOR).clamp(MIN_HELD_PAUSE, MAX_HELD_PAUSE).max(claim_took);
        let more = async {
            let pause = sleep(pause);
            claimer.linger(interval).await;
            tokio::join!(claimer.wait(at_most), pause);
        };
        let settled_or_more = until_changed(&mut self.settled, more);
        self.stop.run_until_cancelled(unless_woken(&mut self.line_waker, settled_or_more)).await;
    }

    /// Leaves the queue to another relay for a while. That relay does not learn what this one requeues.
    pub(super) async fn yield_to_other_relay(&mut self) {
        trace!(queue = self.queue.name(), "another relay is claiming");
        let (pause, interval) = (self.pacing.after_contention(), self.claim_interval());
        let pause = async {
            tokio::join!(self.claimer.linger(interval), sleep(pause));
        };
        let pause = until_changed(&mut self.requeued, pause);
        self.stop.run_until_cancelled(unless_woken(&mut self.line_waker, pause)).await;
    }

    pub(super) async fn pause(&mut self, pause: Duration) {
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = sleep(pause) => {}
        }
    }

    /// Sleeps until `end`. Skips the sleep if `end` has passed, because even a zero-length sleep waits for
    /// the next timer tick.
    async fn pause_until(&mut self, end: Instant) {
        let remaining = end.saturating_duration_since(Instant::now());
        if !remaining.is_zero() {
            self.pause(remaining).await;
        }
    }
}

/// Ends `wait` early if `signal` changes.
async fn until_changed(signal: &mut watch::Receiver<()>, wait: impl Future<Output = ()>) {
    tokio::select! {
        _ = signal.changed() => {}
        () = wait => {}
    }
}

/// Keeps the queue's lines moving during `wait`. Returns `None` as soon as a delivery was woken, so that it can be claimed.
pub(super) async fn unless_woken<T>(
    waker: &mut Option<Box<dyn LineWaker>>,
    wait: impl Future<Output = T>,
) -> Option<T> {
    let Some(waker) = waker else { return Some(wait.await) };
    let mut wait = pin!(wait);
    loop {
        tokio::select! {
            output = &mut wait => return Some(output),
            () = waker.changed() => {}
        }
        // Cancelling the wake's query would close its connection.
        let mut wake = waker.wake();
        tokio::select! {
            has_woken = &mut wake => if has_woken { return None },
            output = &mut wait => {
                wake.await;
                return Some(output);
            }
        }
    }
}
