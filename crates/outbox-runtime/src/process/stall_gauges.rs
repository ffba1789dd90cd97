//! Exports the stalls that a survey has found, and logs when they begin and end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metrics::gauge;
use outbox_store::{LogLimit, QueueStats, StoreError};
use tracing::{info, warn};

use super::queue_labels::{OTHER, REMOVED};
use crate::stalls::{SourceProgress, Survey};

/// The series of the previous survey.
#[derive(Default)]
pub(super) struct StallGauges {
    /// The longest stall of each exported queue, or zero.
    queues: BTreeMap<String, Duration>,
    stalled_tables: BTreeSet<String>,
    source: Option<SourceProgress>,
    failure_log: LogLimit,
}

impl StallGauges {
    /// After an error, the other gauges keep their values.
    pub(super) fn record(&mut self, survey: Result<&Survey, &StoreError>, exported: &[QueueStats]) {
        gauge!("outbox_stall_check_up").set(u8::from(survey.is_ok()));
        match survey {
            Ok(survey) => {
                self.failure_log.reset();
                self.record_queues(survey, exported);
                self.record_source(survey);
                self.record_tables(survey);
            }
            Err(error) if self.failure_log.is_due() => warn!(%error, "cannot check for stalled work"),
            Err(_) => {}
        }
    }

    fn record_queues(&mut self, survey: &Survey, exported: &[QueueStats]) {
        let of_schedules = survey.schedules.iter().map(|schedule| &schedule.definition.queue);
        let labels = exported.iter().map(|stats| &stats.queue).chain(of_schedules);
        let mut queues: BTreeMap<_, _> = labels.map(|queue| (queue.clone(), Duration::ZERO)).collect();
        for stall in &survey.stalls {
            let label = if queues.contains_key(&stall.queue) { &stall.queue } else { OTHER };
            let longest = queues.entry(label.to_owned()).or_default();
            *longest = stall.duration.max(*longest);
        }
        for (queue, stalled_for) in &queues {
            match (self.queues.remove(queue).unwrap_or_default().is_zero(), stalled_for.is_zero()) {
                (true, false) => {
                    warn!(queue, seconds = stalled_for.as_secs(), "work has stalled; run `outbox why`");
                }
                (false, true) => info!(queue, "work is no longer stalled"),
                _ => {}
            }
            let is_expected = survey
                .queues
                .get(queue)
                .is_some_and(|progress| progress.is_at_rate_limit || progress.limits.own_wait().is_some());
            gauge!("outbox_stalled_seconds", "queue" => queue.clone()).set(*stalled_for);
            gauge!("outbox_backlog_expected", "queue" => queue.clone()).set(u8::from(is_expected));
        }
        for gone in std::mem::replace(&mut self.queues, queues).into_keys() {
            gauge!("outbox_stalled_seconds", "queue" => gone.clone()).set(REMOVED);
            gauge!("outbox_backlog_expected", "queue" => gone).set(REMOVED);
        }
    }

    fn record_source(&mut self, survey: &Survey) {
        match (is_stalled(self.source.as_ref()), is_stalled(survey.source.as_ref())) {
            (false, true) => warn!("rows of the source do not reach the store; run `outbox why`"),
            (true, false) => info!("the source is no longer stalled"),
            _ => {}
        }
        match (&survey.source, &self.source) {
            (Some(source), _) => gauge!("outbox_source_lag_seconds").set(source.progress.lag),
            (None, Some(_)) => gauge!("outbox_source_lag_seconds").set(REMOVED),
            (None, None) => {}
        }
        self.source.clone_from(&survey.source);
    }

    fn record_tables(&mut self, survey: &Survey) {
        let tables: BTreeSet<String> = survey.tables.iter().map(|table| table.table.clone()).collect();
        for table in tables.difference(&self.stalled_tables) {
            warn!(table, "rows of an adopted table do not reach the outbox; run `outbox why`");
        }
        for table in self.stalled_tables.difference(&tables) {
            info!(table, "an adopted table is no longer stalled");
        }
        gauge!("outbox_stalled_tables")
            .set((tables.len() + usize::from(is_stalled(survey.source.as_ref()))) as f64);
        self.stalled_tables = tables;
    }
}

fn is_stalled(source: Option<&SourceProgress>) -> bool {
    source.is_some_and(SourceProgress::is_stalled)
}
