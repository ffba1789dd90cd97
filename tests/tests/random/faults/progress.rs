//! Checks that a queue keeps moving. `tests/README.md` states the rule.

use std::time::Duration;

use anyhow::{Result, bail};
use outbox_tests::clock::CLOCK_STEP;
use outbox_tests::fixture::Fixture;
use tokio::time::Instant;

use super::fan_out::DEAD_ENDPOINT;
use super::settings::{MAX_DELAY, MAX_RETRY_DELAY, SWEEP_INTERVAL, Settings};

/// Covers the fixed timeouts of a process: 15 s for a statement without a response, 5 s of backoff before it
/// reconnects, and 5 s before it sweeps a job queue. The other 5 s are for a busy machine.
const RECONNECT_TIME: Duration = Duration::from_secs(30);

/// New, due and parked rows take turns, so a row can have to wait for two claims of other rows.
const TURNS: u32 = 3;

/// A producer maintains a backlog that takes about this long.
const BACKLOG_TIME: Duration = Duration::from_secs(3);
const MIN_BACKLOG: u32 = 3;
const MAX_BACKLOG: u32 = 80;

const LARGEST_KEY_BACKLOG: &str = "SELECT coalesce(max(waiting), 0) FROM (
    SELECT count(*) AS waiting FROM outbox_tasks WHERE settled_at IS NULL GROUP BY aggregate_id) backlogs";

/// The log message of the scan for orphans. It runs when a process starts, and would hide rows that were stuck.
pub(crate) const ORPHANS_RECOVERED: &str = "PROCESSING without a claim";

pub(crate) struct Progress {
    settings: Settings,
    /// The time that handling one row takes.
    row_duration: Duration,
    /// The time between two rows when the queue runs at full speed.
    pub(crate) time_per_row: Duration,
    /// The part of the time limit that does not depend on the backlog.
    pub(super) recovery_time: Duration,
}

impl Progress {
    /// Without its limits, the queue handles `parallelism` rows at once. `probe_time` is the time for which circuit
    /// breakers may stay open.
    pub(crate) fn new(
        settings: &Settings,
        row_duration: Duration,
        parallelism: u32,
        probe_time: Duration,
    ) -> Self {
        let token = settings.rate_per_second.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate);
        // A small burst makes the batches small, and a relay has only a few batches in flight.
        let parallelism =
            [settings.max_in_flight, settings.rate_burst].into_iter().flatten().fold(parallelism, u32::min);
        let time_per_row = token + row_duration / parallelism;
        // Two steps back can follow each other, at the end of one round of faults and the start of the next.
        let clock_steps = if settings.has_clock_steps { CLOCK_STEP * 2 } else { Duration::ZERO };
        let stored_times = settings.lease + SWEEP_INTERVAL + MAX_RETRY_DELAY + MAX_DELAY + clock_steps;
        let recovery_time = RECONNECT_TIME + stored_times + probe_time;
        Self { settings: settings.clone(), row_duration, time_per_row, recovery_time }
    }

    /// Returns the number of waiting rows that keeps the queue busy, and the run short.
    pub(crate) fn backlog(&self) -> u32 {
        (BACKLOG_TIME.div_duration_f64(self.time_per_row) as u32).clamp(MIN_BACKLOG, MAX_BACKLOG)
    }

    /// Waits until all rows that exist now are delivered, except those that always fail or wait for such a row.
    pub(crate) async fn check(&self, fixture: &mut Fixture) -> Result<()> {
        let last_seq = fixture.number("SELECT coalesce(max(seq), 0) FROM outbox_tasks").await?;
        let rows = self.deliverable_rows(last_seq);
        let backlog = fixture.number("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL").await?;
        let busiest_key = u32::try_from(fixture.number(LARGEST_KEY_BACKLOG).await?)?;
        let turns = TURNS * u32::try_from(backlog)?;
        let limit = self.recovery_time + self.time_per_row * turns + self.row_duration * busiest_key;
        let started = Instant::now();
        if let Err(error) = fixture.until(&format!("SELECT count(*) FROM {rows}"), 0, limit).await {
            let describe = "queue || ', seq ' || seq || ', key ' || aggregate_id || ', ' || status || ', available at ' || \
                 coalesce(CAST(available_at AS TEXT), 'once') || ', ' || coalesce(last_error, 'no error')";
            let stuck =
                fixture.texts(&format!("SELECT {describe} FROM {rows} ORDER BY seq LIMIT 10")).await?;
            bail!("no progress: {stuck:#?}\n{error:#}");
        }
        eprintln!("a backlog of {backlog} took {:.1?} of the {limit:.1?} allowed", started.elapsed());
        Ok(())
    }

    /// The rows that are meant to fail have their own `max_retries`, or are for the dead endpoint.
    fn deliverable_rows(&self, last_seq: i64) -> String {
        let Settings { is_ordered, dead_letters_block, .. } = self.settings;
        format!(
            "outbox_tasks WHERE seq <= {last_seq} AND status <> 'PUBLISHED' AND max_retries IS NULL
             AND aggregate_type <> 'endpoint:{DEAD_ENDPOINT}'
             AND NOT ({is_ordered} AND aggregate_id IN (
                 SELECT aggregate_id FROM outbox_tasks
                 WHERE max_retries IS NOT NULL AND (settled_at IS NULL OR {dead_letters_block})))"
        )
    }
}

/// Waits until the current claims have ended. Rows that always fail and schedules keep causing new ones.
pub(crate) async fn wait_for_current_claims(fixture: &mut Fixture, timeout: Duration) -> Result<()> {
    for token in fixture.texts("SELECT CAST(token AS TEXT) FROM outbox_claims").await? {
        fixture
            .until(&format!("SELECT count(*) FROM outbox_claims WHERE token = {token}"), 0, timeout)
            .await?;
    }
    Ok(())
}
