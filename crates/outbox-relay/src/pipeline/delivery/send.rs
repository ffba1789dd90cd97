//! Calls the sink for one batch, and enforces the batch's time limits.

use std::time::Duration;

use outbox_sinks::internal::SendMode;
use outbox_sinks::{Message, Progress, Report, SendResult};
use outbox_store::Ordering;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tracing::error;

use super::batch::Delivery;
use crate::settings::{ResolvedQueue, settle_margin};

/// The maximum time to keep waiting after the publish deadline, so that the sink can report its own timeouts.
const MAX_DEADLINE_SLACK: Duration = Duration::from_secs(1);

/// A batch may start sends for `publish_timeout` divided by this number. Its remaining events are requeued.
const START_TIME_DIVISOR: u32 = 4;

/// If the lease is barely longer than `publish_timeout`, the time for starting sends shrinks by up to this factor.
const MAX_START_TIME_REDUCTION: u32 = 8;

/// How often a batch checks whether the relay is running on time. Delays below this interval are ignored.
const DELAY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A timeout is attributed to the relay if the relay was delayed for this share of the send's time.
const EXPLAINING_DELAY_DIVISOR: u32 = 4;

/// A delay of this length explains any timeout.
const MAX_EXPLAINING_DELAY: Duration = Duration::from_secs(1);

/// One call of the sink.
pub(super) struct SinkCall {
    pub(super) progress: Progress,
    /// No send starts after this time, so that each has the whole `publish_timeout` before the deadline.
    stop_at: Instant,
    delays: Mutex<OwnDelays>,
}

/// The periods in which the relay was not running, found by timers that fired late.
struct OwnDelays {
    /// `None` once the call has ended.
    next_check: Option<Instant>,
    /// The start and end of each period.
    periods: Vec<(Instant, Instant)>,
}

impl OwnDelays {
    fn check(&mut self) {
        let now = Instant::now();
        if let Some(due) = self.next_check.filter(|due| *due <= now) {
            self.periods.extend((now - due >= DELAY_CHECK_INTERVAL).then_some((due, now)));
            self.next_check = Some(now + DELAY_CHECK_INTERVAL);
        }
    }

    fn total_since(&self, since: Instant) -> Duration {
        self.periods.iter().map(|(start, end)| end.saturating_duration_since(since.max(*start))).sum()
    }
}

impl SinkCall {
    /// Returns `None` if `publish_timeout` has already passed since the claim.
    pub(super) fn new(queue: &ResolvedQueue, mode: SendMode, claimed_at: Instant) -> Option<Self> {
        let (now, timeout, lease) = (Instant::now(), queue.publish_timeout, queue.policy.lease);
        let first_deadline = claimed_at + timeout;
        if now >= first_deadline {
            return None;
        }
        let (stop_at, deadline) = if mode == SendMode::Pipelined {
            (first_deadline, first_deadline)
        } else {
            let start_time = timeout / START_TIME_DIVISOR;
            let lease_limit = first_deadline.max(claimed_at + lease - settle_margin(lease));
            let deadline = lease_limit.min(now + start_time + timeout);
            ((deadline - timeout).max(now + start_time / MAX_START_TIME_REDUCTION), deadline)
        };
        let progress = Progress::new(deadline).ordered(queue.policy.ordering == Ordering::Key);
        let delays = OwnDelays { next_check: Some(now + DELAY_CHECK_INTERVAL), periods: Vec::new() };
        Some(Self { progress, stop_at, delays: Mutex::new(delays) })
    }

    /// Calls the sink and returns one report per message. The sink should enforce the deadline itself. If it does
    /// not, the call is cancelled shortly afterwards and unacknowledged messages count as timeouts.
    pub(super) async fn run(&self, delivery: &Delivery, messages: &[Message<'_>]) -> Vec<Report> {
        let Delivery { shared, queue, .. } = delivery;
        let (sink, progress) = (&queue.sink, &self.progress);
        let slack = (settle_margin(queue.settings.policy.lease) / 4).min(MAX_DEADLINE_SLACK);
        let began = Instant::now();
        // Builds the reports for a cancelled call, using `seen` for every message that has no result yet.
        let partial_reports = |seen: SendResult| {
            let mut reports = vec![Report::new(seen, began); messages.len()];
            progress.so_far(messages).into_iter().for_each(|(index, report)| reports[index] = report);
            reports
        };
        let timed_out = || SendResult::Silent { error: "no response before the deadline".to_owned() };
        let mut delivering = sink.sink.deliver(messages, progress);
        let mut reports = loop {
            let next_check = self.delays.lock().next_check.unwrap_or(began);
            tokio::select! {
                biased;
                reports = &mut delivering => break reports,
                // On shutdown, wait for the sends in flight but start no new ones.
                () = shared.stop.cancelled(), if !progress.is_over() => progress.stop(),
                () = sleep_until(self.stop_at), if !progress.is_over() => progress.stop(),
                () = shared.abort.cancelled() => break partial_reports(SendResult::Unsent),
                () = sleep_until(progress.deadline() + slack) => break partial_reports(timed_out()),
                () = sleep_until(next_check) => self.delays.lock().check(),
            }
        };
        let mut delays = self.delays.lock();
        delays.check();
        delays.next_check = None;
        if reports.len() != messages.len() {
            error!(
                sink = sink.name,
                kind = sink.sink.kind(),
                messages = messages.len(),
                answers = reports.len(),
                "sink returned the wrong number of results; treating missing results as timeouts"
            );
            reports.resize(messages.len(), Report::new(timed_out(), began));
        }
        reports
    }

    /// Treats a send as unsent if it timed out while the relay was suspended or starved of CPU. The sink may have
    /// responded in time, so the timeout says nothing about the event or the sink.
    pub(super) fn excuse_own_delay(&self, report: &mut Report) {
        if matches!(report.seen, SendResult::Silent { .. }) {
            let explaining = report.sent.elapsed() / EXPLAINING_DELAY_DIVISOR;
            let mut delays = self.delays.lock();
            delays.check();
            if delays.total_since(report.sent) >= explaining.clamp(DELAY_CHECK_INTERVAL, MAX_EXPLAINING_DELAY)
            {
                report.seen = SendResult::Unsent;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use outbox_store::QueuePolicy;
    use tokio::time::advance;

    use super::*;
    use crate::settings::Backoff;

    fn call(mode: SendMode, lease_secs: u64, claimed_at: Instant) -> Option<SinkCall> {
        let queue = ResolvedQueue {
            policy: Arc::new(QueuePolicy {
                lease: Duration::from_secs(lease_secs),
                ..QueuePolicy::named("q")
            }),
            store_name: None,
            sink: "sink".to_owned(),
            destination: None,
            claim_interval: Duration::ZERO,
            publish_timeout: Duration::from_secs(20),
            retry: Backoff::default(),
            limits: None,
            alert_after_waiting: None,
        };
        SinkCall::new(&queue, mode, claimed_at)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_delay_during_a_send_excuses_its_timeout() {
        let call = call(SendMode::OnePerKey, 60, Instant::now()).unwrap();
        let is_excused = |sent| {
            let mut report = Report::new(SendResult::Silent { error: String::new() }, sent);
            call.excuse_own_delay(&mut report);
            report.seen == SendResult::Unsent
        };
        let before = Instant::now();
        advance(Duration::from_secs(5)).await;
        assert!(is_excused(before) && !is_excused(Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_send_starts_only_if_its_timeout_fits_the_lease() {
        let now = Instant::now();
        let limits = |mode, lease_secs| {
            let call = call(mode, lease_secs, now).unwrap();
            ((call.stop_at - now).as_millis(), (call.progress.deadline() - now).as_millis())
        };
        assert_eq!(limits(SendMode::Pipelined, 60), (20_000, 20_000));
        assert_eq!(limits(SendMode::OnePerKey, 60), (5_000, 25_000));
        assert_eq!(limits(SendMode::OnePerKey, 25), (2_500, 22_500));
        assert_eq!(limits(SendMode::OnePerKey, 22), (625, 20_000));
        advance(Duration::from_secs(20)).await;
        assert!(call(SendMode::OnePerKey, 60, now).is_none());
    }
}
